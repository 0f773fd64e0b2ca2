import GrepvineTransport

/// Group commit for `--fsync always`. Replies are held until their records are synced. During a
/// slow fsync the node continues to serve requests, and the next fsync covers all of them.
extension Server {
    /// Returns the offset in a session's output (see `Connection.outputEnd`) up to which replies
    /// may be sent without waiting for an fsync. If there are replies beyond it, the session is
    /// queued for the next fsync.
    func durableOutputEnd(of session: ServerSession) -> UInt64 {
        guard let wal = writeAheadLog, wal.policy == .always else { return .max }
        let end = session.connection.outputEnd
        if !wal.hasUnsynced, syncingSessions.isEmpty {
            session.durableEnd = end
        } else if session.durableEnd < end, !session.isAwaitingSync {
            session.isAwaitingSync = true
            sessionsAwaitingSync.append(session)
        }
        return session.durableEnd
    }

    /// Whether any replies are waiting for an fsync.
    var hasRepliesAwaitingSync: Bool { !sessionsAwaitingSync.isEmpty || !syncingSessions.isEmpty }

    /// Starts the next fsync, unless one is in progress.
    func beginGroupCommit() {
        guard let wal = writeAheadLog, !sessionsAwaitingSync.isEmpty, syncingSessions.isEmpty,
            writeWAL()
        else {
            return
        }
        for session in sessionsAwaitingSync {
            session.isAwaitingSync = false
            syncingSessions.append((session, session.connection.outputEnd))
        }
        sessionsAwaitingSync.removeAll(keepingCapacity: true)
        // Leave the fsync to the disk thread only if the disk is slow and that thread is idle.
        // Otherwise sync here: a fast fsync takes no longer than waking the thread, and a busy
        // thread may be deleting files.
        if wal.hasUnsynced, !wal.isSyncFast, !isDiskBusy {
            post(.sync(wal.takeUnsyncedFiles()))
        } else if !wal.hasUnsynced || syncNow(wal) {
            releaseSyncedReplies()
        }
    }

    /// Releases the replies covered by the completed fsync. They are sent in this loop iteration.
    func releaseSyncedReplies() {
        for (session, end) in syncingSessions {
            session.durableEnd = end
            markDirty(session)
        }
        syncingSessions.removeAll(keepingCapacity: true)
    }
}
