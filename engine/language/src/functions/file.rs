//! Filesystem functions, which read from the run's file snapshot, and lexical path functions.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use globset::GlobBuilder;

use super::encoding::sha512_hex;
use super::signature::{Call, Function, FunctionError, Outcome, Param, Shape};
use crate::context::FileError;
use crate::digest::sha256_hex;
use crate::value::{Type, Value};

const PATH: &[Param] = &[Param::new("path", Shape::String)];

pub const TABLE: &[Function] = &[
    Function::new("basename", PATH, Shape::String, |c| {
        let path = c.text(0)?.trim_end_matches('/');
        Ok(path.rsplit('/').next().unwrap_or(path).into())
    }),
    Function::new("dirname", PATH, Shape::String, |c| {
        Ok(match c.text(0)?.rsplit_once('/') {
            None => ".",
            Some(("", _)) => "/",
            Some((parent, _)) => parent,
        }
        .into())
    }),
    Function::new("file", PATH, Shape::String, |c| Ok(text(c)?.into())),
    Function::new("filebase64", PATH, Shape::String, |c| Ok(BASE64.encode(bytes(c)?).into())),
    Function::new("fileexists", PATH, Shape::Bool, |c| match c.ambient.files.read(c.text(0)?) {
        Ok(_) => Ok(true.into()),
        Err(FileError::Absent(_)) => Ok(false.into()),
        Err(error) => Err(unreadable(error)),
    }),
    Function::new("filesha256", PATH, Shape::String, |c| Ok(sha256_hex(&bytes(c)?).into())),
    Function::new("filesha512", PATH, Shape::String, |c| Ok(sha512_hex(&bytes(c)?).into())),
    Function::new(
        "fileset",
        &[Param::new("path", Shape::String), Param::new("pattern", Shape::String)],
        Shape::Set,
        fileset,
    ),
];

/// Returns the contents of the file named by the first argument.
pub fn bytes(call: &Call) -> Result<Arc<[u8]>, FunctionError> {
    call.ambient.files.read(call.text(0)?).map_err(unreadable)
}

fn unreadable(error: FileError) -> FunctionError {
    let remark = match error {
        FileError::Absent(_) => {
            "; this function works only with files that are part of the configuration, not with \
             files that a resource will create"
        }
        FileError::Unreadable(..) => "",
    };
    FunctionError::at(0, format!("{error}{remark}"))
}

/// Returns the contents of the file named by the first argument, as a string.
pub fn text(call: &Call) -> Result<String, FunctionError> {
    String::from_utf8(bytes(call)?.to_vec()).map_err(|_| {
        let why = "the contents are not valid UTF-8; use filebase64 to read binary files";
        FunctionError::at(0, why)
    })
}

/// Returns the files under a directory that match a pattern. As in Terraform, a missing directory
/// gives an empty set.
fn fileset(call: &Call) -> Outcome {
    let pattern = GlobBuilder::new(call.text(1)?).literal_separator(true).build();
    let pattern = pattern.map_err(|error| FunctionError::at(1, error.to_string()))?;
    let pattern = pattern.compile_matcher();
    let found = match call.ambient.files.list(call.text(0)?) {
        Ok(found) => found,
        Err(FileError::Absent(_)) => Vec::new(),
        Err(error) => return Err(unreadable(error)),
    };
    let matching = found.into_iter().filter(|path| pattern.is_match(path));
    Ok(Value::set(Type::String, matching.map(Value::from)))
}
