//! Filesystem functions, which read from the run's file snapshot, and lexical path functions.

use std::borrow::Cow;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;

use super::signature::{Call, Function, FunctionError, Param, Shape};
use crate::context::FileError;
use crate::digest::sha256_hex;

const PATH: &[Param] = &[Param::new("path", Shape::String)];

pub const TABLE: &[Function] = &[
    Function::new("basename", PATH, Shape::String, |call| {
        let path = call.text(0)?.trim_end_matches('/');
        Ok(path.rsplit('/').next().unwrap_or(path).into())
    }),
    Function::new("dirname", PATH, Shape::String, |call| {
        Ok(match call.text(0)?.rsplit_once('/') {
            None => ".",
            Some(("", _)) => "/",
            Some((parent, _)) => parent,
        }
        .into())
    }),
    Function::new("file", PATH, Shape::String, |call| Ok(text(call)?.into())),
    Function::new("filebase64", PATH, Shape::String, |call| Ok(BASE64.encode(bytes(call)?).into())),
    Function::new("fileexists", PATH, Shape::Bool, |call| {
        match call.ambient.files.read(call.text(0)?) {
            Ok(_) => Ok(true.into()),
            Err(FileError::Absent(_)) => Ok(false.into()),
            Err(error) => Err(unreadable(error)),
        }
    }),
    Function::new("filesha256", PATH, Shape::String, |call| Ok(sha256_hex(&bytes(call)?).into())),
];

/// Returns the contents of the file named by the first argument.
fn bytes(call: &Call) -> Result<Arc<[u8]>, FunctionError> {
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
fn text(call: &Call) -> Result<String, FunctionError> {
    let bytes = bytes(call)?;
    crate::text::decode(&bytes).map(Cow::into_owned).map_err(|malformed| {
        let remedy = "save the file as UTF-8, or use filebase64 to read a binary file";
        FunctionError::at(0, format!("{malformed}; {remedy}"))
    })
}
