import GrepvineDataTypes
package import GrepvineDistCore

/// The permissions that RPC requests need (rule U1).
extension Request {
    /// What the request does, in the terms of ACL rules; nil if only a caller with all permissions
    /// may send it. The number of each command's arguments must have been checked.
    package var operations: [Operation]? {
        guard case .commands(let commands, _) = self else { return operation.map { [$0] } }
        let operations = commands.compactMap { $0.definition?.access.operation($0, database: 0) }
        return operations.count == commands.count ? operations : nil
    }

    /// The operation of a request that has only one. The switch has no default, so a new request
    /// does not compile without a rule.
    package var operation: Operation? {
        switch self {
        case .get(let key, _, _, _), .trackedGet(let key, _):
            Operation(.get, TagKey.authorizedName(of: key), .read)
        // A batch names only keys that the connection has read.
        case .invalidations: Operation(.get)
        case .set(let key, _, _, _, _, _): Operation(.set, key, .write)
        case .delete(let key, _, _, _): Operation(.delete, key, .write)
        case .expire(let key, _, _): Operation(.expire, key, .write)
        case .atomic(let key, let command): command.operation(on: key)
        // The node checks the key of each document against the scope of the batch.
        case .ingest: Operation(.set)
        case .flush: Operation(.flushAll, onAllKeys: .write)
        case .grep, .grepNext, .grepCancel: Operation(.grep)
        // The node limits these to the keys that the caller may search.
        case .changes, .changesNext, .changesCancel, .statistics: Operation(.grep)
        case .topology: Operation(.clusterSlots)
        case .members: Operation(CommandRule("cluster|nodes", .slow))
        case .explain(let key): Operation(CommandRule("cluster|keyslot", .slow), key, .read)
        case .prefixRule(let key): Operation(.set, key, .write)
        case .health: .statistics
        case .repair(let request): request.startsRepair ? Operation(.repair) : .statistics
        case .settings: Operation(.configGet)
        case .topologyChange(.set), .topologyChange(.rule): Operation(.configSet)
        case .topologyChange, .topologyReport, .stopCheck: Operation(.topology)
        case .job: Operation(.jobs)
        case .keyring: Operation(.keyring)
        case .chaos: Operation(.chaos)
        case .access(let request): Operation(request.rule)
        case .subscription(let request): request.operation
        case .systemRecord, .commands: nil
        }
    }

    /// The text for the audit log if the request changes the cluster. `Node.submit` audits changes
    /// of users and tokens.
    package var auditedAction: String? {
        switch self {
        case .flush: "flush all keys"
        case .topologyChange(.join): "admit the waiting nodes"
        case .topologyChange(.leave(let names)): "leave: " + names.joined(separator: " ")
        case .topologyChange(.remove(let names, let force)):
            (force ? "remove by force: " : "remove: ") + names.joined(separator: " ")
        case .topologyChange(.abort): "abort the rebalance"
        case .topologyChange(.set(let name, let value)): "config set \(name) \(value)"
        case .topologyChange(.rule(let prefix, nil)): "rule delete \(GrepvineKey(prefix))"
        case .topologyChange(.rule(let prefix, let rule?)):
            "rule set \(GrepvineKey(prefix)) "
                + rule.encoded.split(separator: "\n").joined(separator: " ")
        case .keyring(.change): "change the gossip keyring"
        case .repair(let request): request.startsRepair ? "start a repair" : nil
        case .chaos(.set): "inject faults"
        case .chaos(.heal): "remove injected faults"
        case .atomic(let key, let command):
            if case .revoke(_, let isForced)? = LockStep(command) {
                "break lease \(key)" + (isForced ? " by force" : "")
            } else {
                nil
            }
        case .get, .set, .delete, .expire, .grep, .grepNext, .grepCancel, .topology,
            .members, .explain, .settings, .keyring(.list), .chaos(.show), .health,
            .topologyReport, .stopCheck, .access, .ingest, .prefixRule, .commands, .subscription,
            .trackedGet, .invalidations, .changes, .changesNext, .changesCancel, .statistics, .job,
            .systemRecord:
            nil
        }
    }
}

extension SubscriptionRequest {
    fileprivate var operation: Operation {
        guard case .open(let names, let arePatterns) = self else { return Operation(.subscribe) }
        var operation = Operation(arePatterns ? .patternSubscribe : .subscribe)
        let channels = names.map { Array($0.utf8) }
        if arePatterns {
            operation.channelPatterns = channels
        } else {
            operation.channels = channels
        }
        return operation
    }
}

extension AtomicCommand {
    /// Returns the operation of a command that the Swift client or the command line sends, and nil
    /// for any other: a script or a transaction could reach further keys.
    fileprivate func operation(on key: GrepvineKey) -> Operation? {
        switch self.operation {
        case .redis:
            guard let definition, definition.traits.contains(.clientRequest) else { return nil }
            return Operation(definition.access.rule, key, definition.isWrite ? .readWrite : .read)
        case .page, .inspect: return Operation(.get, key, .read)
        case .removeElements: return Operation(.delete, key, .readWrite)
        case .lease where LockStep(self)?.isAdministrative == true: return nil
        case .fill, .lease: return Operation(.set, key, .readWrite)
        case .createTag, .invalidateTag:
            return Operation(.set, TagKey.authorizedName(of: key), .readWrite)
        case .upload: return Operation(CommandDefinition.rule(of: "restore"), key, .write)
        case .batch where isIncrementWithExpiry: return AtomicCommand("incrby").operation(on: key)
        case .batch:
            // A conditional write has a condition and one command.
            guard parts.count == 1, let write = parts[0].definition,
                write.traits.contains(.conditionalRequest)
            else { return nil }
            return Operation(write.access.rule, key, .readWrite)
        case .script, .fence, .set, .delete, .expire, .rewriteChunk, .removeExpiredFields, .attempt,
            .putBack, .removeListElements, .retestKey, .retestElements, .readSystemRecord,
            .writeSystemRecord, .writeReservedSystemRecord:
            return nil
        }
    }
}

extension Operation {
    /// Reading a node's statistics, which count the keys of all users.
    package static let statistics = Operation(.info, onAllKeys: .read)

    fileprivate init(_ rule: CommandRule, _ key: GrepvineKey, _ access: KeyAccess) {
        self.init(rule, keys: [(key.bytes, access)])
    }

    fileprivate init(_ rule: CommandRule, onAllKeys access: KeyAccess) {
        self.init(rule)
        wholeDatabases = [(.all, access)]
    }
}

/// The rules of operators' requests that have no counterpart in Redis.
extension CommandRule {
    fileprivate static let repair = administrative("grepvine|repair")
    fileprivate static let topology = administrative("grepvine|topology")
    fileprivate static let keyring = administrative("grepvine|keyring")
    fileprivate static let chaos = administrative("grepvine|chaos")

    /// Returns whether an ACL rule with this name refers to operators' requests.
    package static func isOperatorRequest(_ name: String) -> Bool {
        name == "grepvine"
            || [repair, topology, keyring, chaos, jobs, allJobs].contains { $0.name == name }
    }
}
