//! Follows which parts of a real directory are synced, and tells what a power cut would leave.

use rand::RngExt;
use rand::rngs::StdRng;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fs::{self, File};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

/// What is lost. Writes below a file's remaining length never are.
#[derive(Clone, Copy, Debug)]
pub(super) enum Loss {
    /// Each file has its last synced length.
    Lengths,
    /// Each directory also has its last synced entries.
    LengthsAndEntries,
    /// Some unsynced lengths and entries.
    Random,
}

pub(super) const LOSSES: [Loss; 3] = [Loss::Lengths, Loss::LengthsAndEntries, Loss::Random];

/// The contents of each path; `None` for a directory.
#[derive(Default)]
pub(super) struct Image(BTreeMap<PathBuf, Option<Vec<u8>>>);

impl Image {
    pub(super) fn checksum(&self) -> u32 {
        let mut hasher = crc32fast::Hasher::new();
        for (path, bytes) in &self.0 {
            hasher.update(path.as_os_str().as_encoded_bytes());
            hasher.update(bytes.as_deref().unwrap_or_default());
        }
        hasher.finalize()
    }

    pub(super) fn write_to(&self, directory: &Path) {
        for (path, bytes) in &self.0 {
            match bytes {
                Some(bytes) => fs::write(directory.join(path), bytes).unwrap(),
                None => fs::create_dir_all(directory.join(path)).unwrap(),
            }
        }
    }

    /// The paths, with the lengths of the files.
    pub(super) fn listing(&self) -> Vec<(&PathBuf, Option<usize>)> {
        let files = self.0.iter();
        Vec::from_iter(files.map(|(path, bytes)| (path, bytes.as_ref().map(Vec::len))))
    }
}

struct Inode {
    /// Keeps a deleted file readable, and its number from being reused.
    file: File,
    synced_bytes: u64,
    entries: BTreeMap<OsString, u64>,
    synced_entries: BTreeMap<OsString, u64>,
}

pub(super) struct Disk {
    path: PathBuf,
    inodes: BTreeMap<u64, Inode>,
}

impl Disk {
    /// Everything that the directory holds now is durable.
    pub(super) fn new(path: &Path) -> Disk {
        let mut disk = Disk {
            path: path.to_owned(),
            inodes: BTreeMap::new(),
        };
        disk.refresh();
        for number in Vec::from_iter(disk.inodes.keys().copied()) {
            disk.record_sync(number);
        }
        disk
    }

    pub(super) fn refresh(&mut self) {
        self.scan(&self.path.clone());
    }

    fn scan(&mut self, path: &Path) -> Option<u64> {
        let file = File::open(path).ok()?;
        let number = file.metadata().unwrap().ino();
        let mut entries = BTreeMap::new();
        for entry in fs::read_dir(path).into_iter().flatten().flatten() {
            entries.extend(self.scan(&entry.path()).map(|it| (entry.file_name(), it)));
        }
        let inode = self.inodes.entry(number).or_insert(Inode {
            file,
            synced_bytes: 0,
            entries: BTreeMap::new(),
            synced_entries: BTreeMap::new(),
        });
        inode.entries = entries;
        Some(number)
    }

    pub(super) fn record_sync(&mut self, number: u64) {
        if let Some(inode) = self.inodes.get_mut(&number) {
            inode.synced_bytes = inode.file.metadata().unwrap().len();
            inode.synced_entries = inode.entries.clone();
        }
    }

    pub(super) fn image(&self, loss: Loss, random: &mut StdRng) -> Image {
        let mut image = Image::default();
        let mut pending = vec![(PathBuf::new(), fs::metadata(&self.path).unwrap().ino())];
        while let Some((path, number)) = pending.pop() {
            let inode = &self.inodes[&number];
            let metadata = inode.file.metadata().unwrap();
            if metadata.is_dir() {
                let entries = self.surviving_entries(inode, loss, random);
                pending.extend(entries.into_iter().map(|(name, it)| (path.join(name), it)));
                image.0.insert(path, None);
                continue;
            }
            let synced = inode.synced_bytes.min(metadata.len());
            let length = match loss {
                Loss::Lengths | Loss::LengthsAndEntries => synced,
                Loss::Random => random.random_range(synced..=metadata.len()),
            };
            let mut bytes = vec![0; length as usize];
            // sled may truncate the file meanwhile.
            let read = inode.file.read_at(&mut bytes, 0).unwrap();
            bytes.truncate(read);
            image.0.insert(path, Some(bytes));
        }
        image
    }

    fn surviving_entries(
        &self,
        directory: &Inode,
        loss: Loss,
        random: &mut StdRng,
    ) -> Vec<(OsString, u64)> {
        let (now, synced) = (&directory.entries, &directory.synced_entries);
        let mut entries = Vec::new();
        for name in BTreeSet::from_iter(now.keys().chain(synced.keys())) {
            // A rename is atomic, so it cannot lose both names.
            let has_moved = !now.contains_key(name)
                && self.inodes[&synced[name]].file.metadata().unwrap().nlink() > 0;
            let is_reverted = match loss {
                Loss::Lengths => false,
                Loss::LengthsAndEntries => true,
                Loss::Random => has_moved || random.random(),
            };
            let version = if is_reverted { synced } else { now };
            entries.extend(version.get(name).map(|number| (name.clone(), *number)));
        }
        entries
    }
}
