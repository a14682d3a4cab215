//! One partition's objects: loads their documents and searches the tree of links.

use std::sync::Arc;

use bytes::Bytes;
use headrace_env::BoxFuture;
use headrace_tier::frame::{self, Document};
use headrace_tier::keys::PartitionKeys;
use headrace_tier::{FormatError, Index, Link, Manifest, ObjectId, Page, Pointer, Span};
use headrace_wire::records::batches;

use super::cache::{Cache, Key};
use super::store::{RemoteError, Store};

/// Cheap to clone. Its methods fail with [`RemoteError`].
#[derive(Clone)]
pub struct Archive {
    pub store: Store,
    pub keys: PartitionKeys,
    pub(super) cache: Arc<Cache>,
}

/// A block of a records object.
#[derive(Clone)]
pub struct Located {
    pub link: Link,
    pub index: Arc<Index>,
    pub block: usize,
}

impl Located {
    pub fn span(&self) -> Span {
        let span = self.index.blocks[self.block].span;
        Span { end: span.end.min(self.link.span.end), ..span }
    }

    /// Returns the block's cache key and size.
    pub(super) fn entry(&self) -> (Key, usize) {
        ((self.link.id, Some(self.block)), self.span().bytes as usize)
    }
}

impl Archive {
    pub(super) fn new(store: Store, keys: PartitionKeys, cache: Arc<Cache>) -> Archive {
        Archive { store, keys, cache }
    }

    async fn cached<D: Document + Send + Sync + 'static>(
        &self,
        key: String,
        Pointer { id, size, crc }: Pointer,
    ) -> Result<Arc<D>, RemoteError> {
        let download = || {
            let (store, key) = (self.store.clone(), key.clone());
            async move { store.document(&key, (size, crc)).await }
        };
        let document = self.cache.get(((id, None), size as usize), download).await?;
        self.cache.mark_used((id, None), false);
        Ok(document)
    }

    pub fn manifest(&self, pointer: Pointer) -> BoxFuture<'_, Result<Arc<Manifest>, RemoteError>> {
        Box::pin(async move { self.cached(self.keys.manifest(pointer.id), pointer).await })
    }

    /// Reads a manifest from the bucket itself, by its name alone.
    pub fn read_manifest(
        &self,
        id: ObjectId,
    ) -> BoxFuture<'_, Result<(Manifest, Pointer), RemoteError>> {
        Box::pin(async move {
            let parse = |data: Bytes| match frame::decode::<Manifest>(&data)? {
                (manifest, crc) if (manifest.id, manifest.partition) == (id, self.keys) => {
                    Ok((manifest, Pointer { id, size: data.len() as u32, crc }))
                }
                _ => Err(FormatError::Corrupt("it has the content of another object")),
            };
            self.store.get_checked(&self.keys.manifest(id), None, parse).await
        })
    }

    /// Reads the links of a page that lie within `link`, which a repair may have shortened.
    pub fn page<'a>(&'a self, link: &'a Link) -> BoxFuture<'a, Result<Page, RemoteError>> {
        Box::pin(async move {
            let Link { id, size, crc, span, .. } = *link;
            let page: Arc<Page> =
                self.cached(self.keys.object(id), Pointer { id, size, crc }).await?;
            let mut links = page.links.clone();
            links.retain(|inner| inner.span.start < span.end);
            links.iter_mut().for_each(|inner| inner.shorten(span.end));
            Ok(Page { links })
        })
    }

    /// Reads the index of a records object.
    pub fn index<'a>(&'a self, link: &'a Link) -> BoxFuture<'a, Result<Arc<Index>, RemoteError>> {
        Box::pin(async move {
            let Link { id, size, crc, .. } = *link;
            self.cached(self.keys.object(id), Pointer { id, size, crc }).await
        })
    }

    /// Returns the first block whose span `matches`. If a block matches, so must every span that
    /// contains it.
    pub async fn find(
        &self,
        manifest: &Manifest,
        matches: impl Fn(&Span) -> bool,
    ) -> Result<Option<Located>, RemoteError> {
        self.search(manifest, matches, false).await
    }

    /// Like [`Self::find`], but returns the last one.
    pub async fn find_last(
        &self,
        manifest: &Manifest,
        matches: impl Fn(&Span) -> bool,
    ) -> Result<Option<Located>, RemoteError> {
        self.search(manifest, matches, true).await
    }

    async fn search(
        &self,
        manifest: &Manifest,
        matches: impl Fn(&Span) -> bool,
        is_backward: bool,
    ) -> Result<Option<Located>, RemoteError> {
        let mut stack = Vec::new();
        let push = |stack: &mut Vec<Link>, links: &mut dyn Iterator<Item = &Link>| {
            let from = stack.len();
            stack.extend(links.filter(|link| matches(&link.span)));
            if !is_backward {
                stack[from..].reverse();
            }
        };
        push(&mut stack, &mut manifest.links.iter());
        while let Some(link) = stack.pop() {
            if link.level > 0 {
                let page = self.page(&link).await?;
                push(&mut stack, &mut page.links.iter());
                continue;
            }
            let index = self.index(&link).await?;
            let locate = |block| Located { link, index: index.clone(), block };
            let is_match = |span: Span| span.start < span.end && matches(&span);
            let mut blocks = (0..index.blocks.len()).map(locate).filter(|b| is_match(b.span()));
            if let Some(found) = if is_backward { blocks.next_back() } else { blocks.next() } {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// Downloads and verifies a block, without the cache.
    pub fn download(self, located: Located) -> BoxFuture<'static, Result<Bytes, RemoteError>> {
        Box::pin(async move {
            let Located { link, index, block } = located;
            let verify = |data: Bytes| index.blocks[block].verify(&data).map(|()| data);
            let (key, range) = (self.keys.object(link.id), index.range(&link, block));
            let data = self.store.get_checked(&key, Some(range), verify).await?;
            if index.blocks[block].span.end <= link.span.end {
                return Ok(data);
            }
            let kept =
                batches(data.clone()).flatten().take_while(|(h, _)| h.base_offset < link.span.end);
            Ok(data.slice(..kept.map(|(header, _)| header.size_bytes).sum::<usize>()))
        })
    }

    /// Returns whether the bucket has the last byte of a page or a records object.
    pub fn has<'a>(&'a self, link: &'a Link) -> BoxFuture<'a, Result<bool, RemoteError>> {
        Box::pin(async move {
            let size = u64::from(link.size) + if link.level == 0 { link.span.bytes } else { 0 };
            let is_whole = |data: Bytes| match data.len() {
                1 => Ok(()),
                _ => Err(FormatError::Corrupt("truncated")),
            };
            match self
                .store
                .get_checked(&self.keys.object(link.id), Some(size - 1..size), is_whole)
                .await
            {
                Err(error) if error.is_damage() => Ok(false),
                read => read.map(|()| true),
            }
        })
    }
}
