//! The contents that a run has read from a host, so that it need not send them again.
//!
//! Every request to an API server needs the same manifest and the same kubeconfig. The host still
//! hashes the file each time, so a reply is never out of date.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use quorate_engine::world::{FileReply, Query, Reply, WantContent};

use super::machine::Answers;

/// The size in bytes above which a content is not kept.
const MAX_SIZE: usize = 64 << 10;

/// The SHA-256 of a file, and its content.
type Version = (String, Arc<[u8]>);

/// The last content of each path on one host.
#[derive(Default)]
pub struct KnownFiles(Mutex<HashMap<String, Version>>);

/// Queries that ask for a known file only if it has changed.
pub(crate) struct ConditionalQueries {
    pub queries: Vec<Query>,
    /// For each query, the content that it has if the host sends none.
    contents: Vec<Option<Arc<[u8]>>>,
}

impl KnownFiles {
    fn files(&self) -> MutexGuard<'_, HashMap<String, Version>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the queries to send in place of `queries`, in the same order.
    pub(crate) fn conditional(&self, queries: &[Query]) -> ConditionalQueries {
        let files = self.files();
        let conditional = |query: &Query| {
            if let Query::File { path, content: WantContent::Always } = query
                && let Some((sha256, known)) = files.get(path)
            {
                let content = WantContent::UnlessSha256(sha256.clone());
                return (Query::File { path: path.clone(), content }, Some(known.clone()));
            }
            (query.clone(), None)
        };
        let (queries, contents) = queries.iter().map(conditional).unzip();
        ConditionalQueries { queries, contents }
    }

    /// Adds the contents that the host has left out of its answers, and keeps those that it has
    /// sent.
    pub(crate) fn complete(&self, sent: ConditionalQueries, answers: &mut Answers) {
        let mut files = self.files();
        let asked = sent.queries.into_iter().zip(sent.contents);
        for ((query, known), answer) in asked.zip(answers) {
            let Query::File { path, .. } = query else { continue };
            let Ok(Reply::File(FileReply { sha256, content, .. })) = answer else { continue };
            match content {
                None => *content = known,
                Some(new) if new.len() <= MAX_SIZE => {
                    files.insert(path, (sha256.clone(), new.clone()));
                }
                Some(_) => {}
            }
        }
    }
}
