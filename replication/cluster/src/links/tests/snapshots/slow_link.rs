//! Snapshots of one large file over a link that is slow or breaks.

use super::*;

const NAME: &str = "000001.sst";

struct Pair {
    master: Node,
    replica: Node,
    files: [(&'static str, Vec<u8>); 1],
    staging: tempfile::TempDir,
    _checkpoint: tempfile::TempDir,
}

impl Pair {
    fn with_file_of(bytes: usize) -> Self {
        let data = (0..bytes).map(|n| u8::try_from(n % 251).unwrap());
        let files = [(NAME, data.collect())];
        let (directory, source, _) = checkpoint(&files);
        let (master, replica) = (Node::with(config("a"), source), Node::start(config("b")));
        master.knows(&[("b", replica.links.address())]);
        Self {
            master,
            replica,
            files,
            staging: tempfile::tempdir().unwrap(),
            _checkpoint: directory,
        }
    }

    /// Routes the replica's next connections through a new relay.
    async fn wire(&self) -> Wire {
        let wire = Wire::to(self.master.links.address(), |_| ()).await;
        self.replica.knows(&[("a", wire.address)]);
        wire
    }

    async fn fetch(&self) -> Result<(), SnapshotError> {
        let snapshots = self.replica.links.snapshots();
        let fetched = snapshots.fetch(&self.master.id, Epoch(3), self.staging.path(), None);
        fetched.await.map(drop)
    }

    /// Breaks a transfer after about 3 MiB, and returns the number of bytes in the file.
    async fn break_off(&self) -> u64 {
        let wire = self.wire().await;
        wire.passes.send_replace(3 << 20);
        let path = self.staging.path().join(NAME);
        let length = || std::fs::metadata(&path).map_or(0, |file| file.len());
        let cut = async {
            until("a part of the file", || length() >= 2 << 20).await;
            wire.cut().await;
        };
        let (fetched, ()) = tokio::join!(self.fetch(), cut);
        assert!(matches!(fetched, Err(SnapshotError::Master(_))));
        length()
    }
}

#[tokio::test]
async fn a_snapshot_finishes_over_ten_megabits_a_second() {
    let pair = Pair::with_file_of(6 << 20);
    let wire = pair.wire().await;
    let throttle = async {
        let mut ticks = tokio::time::interval(Duration::from_millis(10));
        for tick in 0.. {
            wire.passes.send_replace(tick * 12_500);
            ticks.tick().await;
        }
    };
    tokio::select! {
        fetched = pair.fetch() => fetched.unwrap(),
        () = throttle => unreachable!("it never ends"),
    }
    assert_holds(pair.staging.path(), &pair.files);
}

#[tokio::test]
async fn a_snapshot_resumes_inside_a_file() {
    let pair = Pair::with_file_of(12 << 20);
    let missing = (12 << 20) - pair.break_off().await;
    let wire = pair.wire().await;
    pair.fetch().await.unwrap();
    assert_holds(pair.staging.path(), &pair.files);
    let passed = wire.passed.load(Ordering::Relaxed);
    assert!(passed < missing + (64 << 10), "{passed} for {missing}");
}

#[tokio::test]
async fn a_partial_file_that_has_shrunk_is_not_resumed() {
    let pair = Pair::with_file_of(12 << 20);
    pair.break_off().await;
    std::fs::write(pair.staging.path().join(NAME), "short").unwrap();
    let _wire = pair.wire().await;
    let fetched = pair.fetch().await;
    assert!(matches!(fetched, Err(SnapshotError::Staging { .. })));
    pair.fetch().await.unwrap();
    assert_holds(pair.staging.path(), &pair.files);
}
