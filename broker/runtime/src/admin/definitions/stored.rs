//! Reads and changes the definitions in the master's store.

use std::sync::Arc;

use replicamq_config::Definitions;
use replicamq_core::admin::{NewDefinitions, Request, Response, StoredDefinitions};

use super::basis::Document;
use super::{
    Basis, DefinitionsSource, Effective, InForce, Revision, definitions_from_files, off_thread,
};
use crate::admin::{AdminError, AdminHandle};
use crate::auth::definitions_of;

/// A longer user name or summary is cut in the history.
const DESCRIPTION_BYTES_MAX: usize = 1_024;

pub(super) fn refused(error: &anyhow::Error) -> AdminError {
    AdminError::Refused(format!("{error:#}"))
}

fn shortened(mut text: String) -> String {
    text.truncate(text.floor_char_boundary(DESCRIPTION_BYTES_MAX));
    text
}

impl AdminHandle {
    /// Fails unless this node is master. The plain passwords of the node's own files are not hashed.
    pub(crate) async fn definitions_in_force(&self) -> Result<InForce, AdminError> {
        self.store_first_definitions().await?;
        let Effective { own, basis, .. } = self.effective();
        let version = basis.version();
        let (source, definitions) = match basis.document().map(|it| Arc::clone(&it.definitions)) {
            Some(definitions) if version > 0 => (DefinitionsSource::Store, definitions),
            Some(definitions) => (DefinitionsSource::InitialFile, definitions),
            None => {
                let read = off_thread(move || definitions_of(&own)).await;
                (
                    DefinitionsSource::Files,
                    Arc::new(read.map_err(|it| refused(&it))?),
                )
            }
        };
        Ok(InForce {
            version,
            source,
            definitions,
        })
    }

    /// This node's own users, rules and policies, with hashed passwords.
    pub(crate) async fn definitions_from_files(&self) -> Result<Definitions, AdminError> {
        let own = self.own_config();
        let read = off_thread(move || definitions_from_files(&own)).await;
        read.map_err(|it| refused(&it))
    }

    /// Newest first.
    pub(crate) async fn definitions_history(&self) -> Result<Vec<Revision>, AdminError> {
        self.query(|broker| {
            let all = broker.definitions_history().map(|(version, it)| Revision {
                version: *version,
                time_ms: it.time_ms,
                user: it.user.clone(),
                summary: it.summary.clone(),
            });
            Ok(all.collect())
        })
        .await
    }

    /// The current version, or an earlier one that is still kept.
    pub(crate) async fn stored_definitions(&self, version: u64) -> Result<Definitions, AdminError> {
        let missing = move || {
            AdminError::NotFound(format!(
                "version {version} of the definitions is not in the history"
            ))
        };
        let found = self.query(move |broker| {
            let revision = broker.definitions_history().find(|(it, _)| **it == version);
            Ok((
                broker.definitions().clone(),
                revision.ok_or_else(missing)?.1.bytes,
            ))
        });
        let (mut stored, bytes) = found.await?;
        if stored.version != version {
            let (mut text, mut index) = (Vec::new(), 0);
            while (text.len() as u64) < bytes {
                match self
                    .request(Request::DefinitionsChunk { version, index })
                    .await?
                {
                    Response::Chunk(Some(chunk)) => text.extend_from_slice(&chunk),
                    _ => return Err(missing()),
                }
                index += 1;
            }
            let document = text.into();
            stored = StoredDefinitions { version, document };
        }
        let parsed = off_thread(move || Ok((*Document::parse(stored)?.definitions).clone()));
        parsed.await.map_err(|it| refused(&it))
    }

    /// Replaces `expected_version`, and returns the new version once it is committed and applied. Passwords must be hashed.
    ///
    /// If the call is cancelled after the commit, [`Self::track_definitions`] applies the change.
    pub(crate) async fn commit_definitions(
        &self,
        expected_version: u64,
        definitions: Definitions,
        summary: String,
    ) -> Result<u64, AdminError> {
        let _turn = self.shared.reloader.turn.lock().await;
        let (own, version) = (self.own_config(), expected_version.saturating_add(1));
        let newer_key = definitions.newer_key();
        let prepared = off_thread(move || {
            let document = Document::of(version, &definitions)?;
            let text = document.stored.document.clone();
            Ok((text, Effective::load(own, Basis::Known(document))?))
        });
        let (document, (effective, sources)) = prepared.await.map_err(|it| refused(&it))?;
        let new = NewDefinitions {
            replaces: expected_version,
            document,
            newer_key,
            user: shortened(self.caller.label()),
            summary: shortened(summary),
        };
        self.request(Request::PutDefinitions(Box::new(new))).await?;
        self.apply(effective, sources).await;
        Ok(version)
    }
}
