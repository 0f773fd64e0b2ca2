import GrepvineReports
import GrepvineTransport

/// Records the replies to Redis clients in the histories.
extension RedisWorkload {
    /// Records the reply to an operation's last command. Returns a violation that shows in this
    /// reply alone, if there is one.
    mutating func record(_ reply: RESPValue, to operation: RedisOperation) -> String? {
        if case .error(let text) = reply {
            // Only the last clause of an error says whether the command may have been applied.
            let isDefinite = text.split(separator: ";").last?.hasPrefix(" nothing was ") == true
            if isDefinite { recordFailure(of: operation) }
            if case .flushDatabase(let flush) = operation.purpose {
                databases.endFlush(flush, hasSucceeded: false, at: tick())
            }
            let isExpected = ["NOREPLICAS", "OOM", "CLUSTERDOWN", "ERR"].contains {
                text.hasPrefix($0)
            }
            return isExpected ? nil : "unexpected error \(text)"
        }
        if operation.commands.count > 1 {
            guard let replies = reply.elements, replies.count == operation.commands.count - 2,
                !replies.contains(where: \.isError)
            else { return "unexpected reply to EXEC: \(reply)" }
        }
        return recordSuccess(reply, of: operation)
    }

    private mutating func recordSuccess(_ reply: RESPValue, of operation: RedisOperation) -> String?
    {
        switch operation.purpose {
        case .register(let register, let call, let effect?):
            let now = tick()
            registers[register].end(call, effect, at: now)
        case .register(let register, let call, nil):
            let writers = (reply.elements ?? [reply]).prefix(Self.registerKeys[register].count).map
            {
                $0 == .null ? nil : $0.numbers.first ?? -1
            }
            guard allowsEviction || Set(writers).count == 1 else {
                return "keys that are written together hold the values of calls \(writers)"
            }
            let now = tick()
            registers[register].end(call, .read(writers[0]), at: now)
        case .add(let index, let elements):
            collections[index].history.endAdd(elements, wasApplied: true)
        case .remove(let index, let number):
            collections[index].history.endRemoval(number, found: reply.numbers)
        case .read(let index, let number):
            collections[index].history.endRead(number, found: reply.numbers)
        case .flush: for index in collections.indices { collections[index].history.endFlush() }
        case .create(let key): databases.acknowledgeWrite(of: key, at: tick())
        case .find(let key, let time, let flush):
            databases.checkRead(of: key, exists: reply != .null, invokedAt: time, after: flush)
        case .flushDatabase(let flush): databases.endFlush(flush, hasSucceeded: true, at: tick())
        case .other: break
        }
        return nil
    }

    private mutating func recordFailure(of operation: RedisOperation) {
        switch operation.purpose {
        case .register(let register, let call, _): registers[register].forget(call)
        case .add(let index, let elements):
            collections[index].history.endAdd(elements, wasApplied: false)
        case .remove(let index, let number):
            collections[index].history.endRemoval(number, found: [])
        case .read, .flush, .create, .find, .flushDatabase, .other: break
        }
    }

    /// Returns the registers' violations of linearizability. With eviction there are none, because
    /// a read may then miss at any time.
    func registerViolations() -> [String] {
        guard !allowsEviction else { return [] }
        return zip(Self.registerKeys, registers).compactMap { keys, register in
            guard let call = register.firstNonlinearizableCall() else { return nil }
            return "the history of \(keys) is not linearizable:\n    "
                + register.describeCalls(until: call).joined(separator: "\n    ")
        }
    }

    func collectionViolations() -> [String] {
        collections.flatMap { collection in
            collection.history.violations().map { "\(collection.keys): \($0)" }
        }
    }
}

extension RESPValue {
    var isError: Bool { if case .error = self { true } else { false } }

    /// The numbers of all elements and register values in the reply, at any depth.
    var numbers: [Int] {
        guard case .bulk(let text) = self else { return (elements ?? []).flatMap(\.numbers) }
        return RedisCollection.element(text).map { [$0] } ?? []
    }
}
