import GrepvineStorage
import GrepvineTransport

/// Group commit for `--fsync always`. Replies are held until their records are synced. During a
/// slow fsync the node continues to serve requests, and the next fsync covers all of them.
extension Server {
    /// Returns the offset (see `Connection.outputEnd`) up to which a session's output may be sent.
    /// If more output exists, the session is queued for the next fsync.
    func clearedOutput(of session: Session) -> UInt64 {
        guard let files = records, files.policy == .always else { return .max }
        let end = session.connection.outputEnd
        if !files.hasUnsynced, underSync.isEmpty {
            session.cleared = end
        } else if session.cleared < end, !session.waitsForDisk {
            session.waitsForDisk = true
            waitingForDisk.append(session)
        }
        return session.cleared
    }

    /// Whether any replies are waiting for an fsync.
    var holdsAnswers: Bool { !waitingForDisk.isEmpty || !underSync.isEmpty }

    /// Starts the next fsync, unless one is in progress.
    func syncAnswers() {
        guard let files = records, !waitingForDisk.isEmpty, underSync.isEmpty, keepRecords() else {
            return
        }
        for session in waitingForDisk {
            session.waitsForDisk = false
            underSync.append((session, session.connection.outputEnd))
        }
        waitingForDisk.removeAll(keepingCapacity: true)
        // Sync on this thread if the disk is fast, because waking the disk thread would take as
        // long, or if the disk thread is busy, for example with deleting files.
        if files.hasUnsynced, !files.isQuick, !isDiskBusy {
            post(.sync(files.takeUnsynced()))
        } else if !files.hasUnsynced || syncNow(files) {
            sendSynced()
        }
    }

    /// Releases the replies covered by the completed fsync. They are sent in this loop iteration.
    func sendSynced() {
        for (session, end) in underSync {
            session.cleared = end
            touch(session)
        }
        underSync.removeAll(keepingCapacity: true)
    }
}
