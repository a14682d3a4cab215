//! A temporary, read-only mapping of a part of a file.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::fd::AsRawFd;

pub(crate) struct Mapping {
    address: *mut libc::c_void,
    len: usize,
}

impl Mapping {
    /// Maps the pages of `range` without loading them.
    pub(crate) fn new(file: &File, range: Range<u64>) -> io::Result<Mapping> {
        let padding = range.start % rustix::param::page_size() as u64;
        let start = range.start - padding;
        let offset = i64::try_from(start).map_err(io::Error::other)?;
        let len = usize::try_from(range.end - start).map_err(io::Error::other)?;
        let (anywhere, fd) = (std::ptr::null_mut(), file.as_raw_fd());
        // SAFETY: the kernel chooses an unused address range.
        let address =
            unsafe { libc::mmap(anywhere, len, libc::PROT_READ, libc::MAP_SHARED, fd, offset) };
        match address == libc::MAP_FAILED {
            true => Err(io::Error::last_os_error()),
            false => Ok(Mapping { address, len }),
        }
    }

    /// Uses `mincore`, because `cachestat` needs Linux 6.5 and counts pages that are still being
    /// read.
    pub(crate) fn is_resident(&self) -> bool {
        let mut pages = vec![0u8; self.len.div_ceil(rustix::param::page_size())];
        // SAFETY: `pages` has one byte for each mapped page.
        let status = unsafe { libc::mincore(self.address, self.len, pages.as_mut_ptr()) };
        status == 0 && pages.iter().all(|page| page & 1 == 1)
    }
}

impl Drop for Mapping {
    fn drop(&mut self) {
        // SAFETY: `new` has mapped this range, and nothing borrows it anymore.
        unsafe { libc::munmap(self.address, self.len) };
    }
}
