import GrepvineDataTypes
package import GrepvineDistCore

/// A client's read of one key, with the identical reads that are pipelined directly after it and
/// share its result.
package struct ClientRead {
    /// One of the requests.
    package struct Reader {
        package let id: RequestID
        /// The command that the front end will evaluate on the value. The response may be its reply
        /// instead. Nil if the client takes the entry itself.
        let command: AtomicCommand?

        package init(_ id: RequestID, as command: AtomicCommand? = nil) {
            self.id = id
            self.command = command
        }
    }

    package let readers: [Reader]
    let mode: ReadMode

    package init(_ readers: [Reader], mode: ReadMode) {
        self.readers = readers
        self.mode = mode
    }

    /// Whether eviction counts the read.
    var touchesKey: Bool {
        mode != .header && readers.contains { $0.command?.touchesKey ?? true }
    }

    /// The part of the value that serves all readers; nil if one needs all of it.
    package var projection: Projection? {
        guard mode != .header else { return .header }
        guard readers.count > 1 else { return readers[0].command.flatMap(Projection.init) }
        let commands = readers.compactMap(\.command).filter { $0.stringAccess != .value }
        return commands.count == readers.count ? .reply(AtomicCommand(batching: commands)) : nil
    }

    /// Counts the read, and answers each reader.
    ///
    /// - Parameter outcome: Any outcome but a failure.
    func reply(
        with outcome: ReadCoordinator.Outcome, of key: GrepvineKey, mayBeStale: Bool,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        count(outcome, of: key, context, replica)
        if case .value(let record) = outcome, let reply = record.projected?.reply {
            let replies = readers.count > 1 ? reply.elements : [reply]
            for (index, reader) in readers.enumerated() {
                context.metrics.reads.hits += 1
                // A peer that has sent too few replies must not leave a client waiting.
                let reply = index < replies.count ? replies[index] : .error("ERR invalid reply")
                context.reply(.atomic(reply, .zero), to: reader.id)
            }
            return
        }
        for reader in readers {
            var entry = context.entry(from: outcome, of: key, mayBeStale: mayBeStale, replica)
            if let header = outcome.liveRecord?.header { entry?.omitValue(header) }
            context.reply(with: entry, of: key, to: reader)
        }
    }

    /// Counts the read for eviction, unless it has missed or has only described the key.
    package func count(
        _ outcome: ReadCoordinator.Outcome, of key: GrepvineKey, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        guard case .value = outcome, context.countsReads(of: readers[0].id.session), touchesKey
        else { return }
        replica.countRead(of: key, context)
    }
}

extension StoredEntry {
    fileprivate mutating func omitValue(_ header: Record.StringHeader) {
        value = []
        contentType = header.contentType
        omittedLength = header.length
    }
}
