import GrepvineStorage
import GrepvineTransport

/// Answers that wait for the disk, with `--fsync always`. While a long sync goes on, the node
/// serves further requests, and the next sync is for all of them.
extension Server {
    /// How much of a session's output may leave now, as `Connection.outputEnd` counts. When there
    /// is more, the session joins those that wait for the next sync.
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

    /// Some answers have not left because of the disk.
    var holdsAnswers: Bool { !waitingForDisk.isEmpty || !underSync.isEmpty }

    /// Begins the next sync, unless one goes on.
    func syncAnswers() {
        guard let files = records, !waitingForDisk.isEmpty, underSync.isEmpty, keepRecords() else {
            return
        }
        for session in waitingForDisk {
            session.waitsForDisk = false
            underSync.append((session, session.connection.outputEnd))
        }
        waitingForDisk.removeAll(keepingCapacity: true)
        // Waking another thread takes as long as a quick disk. And that thread may be busy deleting
        // files.
        if files.hasUnsynced, !files.isQuick, !isDiskBusy {
            post(.sync(files.takeUnsynced()))
        } else if !files.hasUnsynced || syncNow(files) {
            sendSynced()
        }
    }

    /// What was under way is on the disk, and the answers leave in this turn.
    func sendSynced() {
        for (session, end) in underSync {
            session.cleared = end
            touch(session)
        }
        underSync.removeAll(keepingCapacity: true)
    }
}
