import GrepvineDistCore
import GrepvineEngine
import GrepvineReplication
import GrepvineReports
import GrepvineStorage

/// The model of one string that has a single copy, and of the commands that its only client sends
/// while the holder stalls. No node dies and nothing is evicted, so the value must remain (rule E6).
struct StallChecker {
    enum Command: CaseIterable {
        case get, getInBlock, getUnderWatch
        case exists, length, timeToLive, setIfAbsent
        case append, appendInBlock, appendInTransaction, appendThenGet, expire, copy
    }

    let key: GrepvineKey
    /// The lengths that the value may have. An `APPEND` with an unknown outcome widens the range.
    private(set) var lengths: ClosedRange<Int>

    private var name: String { String(decoding: key.bytes, as: UTF8.self) }

    init(_ key: GrepvineKey, length: Int) {
        self.key = key
        lengths = length...length
    }

    func pipeline(for command: Command) -> [RedisOperation] {
        let get = ["GET", name]
        let append = ["APPEND", name, "."]
        let commands: [[String]]
        switch command {
        case .getInBlock: return [RedisOperation(multi: [get, ["EXISTS", "stall:none"]], .other)]
        case .appendInBlock: return [RedisOperation(multi: [append], .other)]
        case .appendInTransaction:
            return [RedisOperation(multi: [append, ["SET", "stall:\(name)", "1"]], .other)]
        case .get: commands = [get]
        case .getUnderWatch: commands = [["WATCH", name], get, ["UNWATCH"]]
        case .exists: commands = [["EXISTS", name]]
        case .length: commands = [["STRLEN", name]]
        case .timeToLive: commands = [["TTL", name]]
        case .setIfAbsent: commands = [["SET", name, "second", "NX"]]
        case .append: commands = [append]
        case .appendThenGet: commands = [append, get]
        case .expire: commands = [["EXPIRE", name, "100000000"]]
        case .copy: commands = [["COPY", name, "stall:\(name)", "REPLACE"]]
        }
        return commands.map { RedisOperation($0) }
    }

    /// Records the replies to a pipeline, which are fewer than its operations if the client has
    /// given up. Returns a description of the first wrong one.
    mutating func record(_ replies: [RESPValue], to command: Command) -> String? {
        let first = replies.first.map { $0.elements?.first ?? $0 }
        let isValid: Bool
        switch command {
        case .append, .appendInBlock, .appendInTransaction: isValid = recordAppend(first)
        case .appendThenGet:
            isValid = recordAppend(first) && replies.dropFirst().allSatisfy(isValueOrMiss)
        case _ where first?.isError != false: isValid = true
        case .get, .getInBlock: isValid = first.map(isValueOrMiss) == true
        case .getUnderWatch:
            isValid = replies.dropFirst().prefix(1).allSatisfy { $0.isError || isValue($0) }
        case .exists, .expire, .copy: isValid = first == .integer(1)
        case .length: isValid = lengths.contains { first == .integer(Int64($0)) }
        case .timeToLive: isValid = first != .integer(-2)
        case .setIfAbsent: isValid = first == .null
        }
        let texts = replies.map { "\($0)".prefix(40) }
        return isValid ? nil : "\(command) of \(name), of \(lengths) bytes, got \(texts)"
    }

    func isValue(_ reply: RESPValue) -> Bool {
        guard case .bulk(let bytes) = reply else { return false }
        return lengths.contains(bytes.count) && bytes.starts(with: key.bytes)
    }

    private func isValueOrMiss(_ reply: RESPValue) -> Bool {
        isValue(reply) || reply == .null || reply.isError
    }

    private mutating func recordAppend(_ reply: RESPValue?) -> Bool {
        switch reply {
        case .integer(let length)?:
            guard lengths.contains(Int(length) - 1) else { return false }
            // An earlier command with an unknown outcome may still follow this one.
            lengths = Int(length)...lengths.upperBound + 1
        case .error(let text)? where text.hasSuffix("nothing was written"): break
        default: lengths = lengths.lowerBound...lengths.upperBound + 1
        }
        return true
    }
}

/// Stalls a holder while clients use its values.
extension Simulator {
    /// The most commands on one key. More reads would make the value popular.
    private static let maxStallCommands = 4

    /// Pauses a holder, cuts it off or breaks one of its links, for less time than its removal
    /// would take. Then checks that the values are still there (rule E6).
    func checkStall() {
        deleteKeys(except: [])
        let keys = makeSingleCopies()
        let machine = machinesInService[0]
        guard violations.isEmpty, let key = keys.first,
            let owners = copies(of: key, seenBy: machine)?.owners, owners.count > 2
        else { return }
        var models = keys.compactMap { key -> StallChecker? in
            let holder = copies(of: key, seenBy: machine).map { machines[$0.owners[0]] }
            let length = holder?.process?.node.store.find(key)?.valueLength
            return length.map { StallChecker(key, length: $0) }
        }
        count("stall of a holder")
        use(&models, duringStallOf: machines[owners[0]])
        // A read may miss until each node has had an answer to its next request for the time.
        run(until: now + 2 * Self.second)
        wait(until: "the stall to heal", atMost: 60) {
            $0.quiescenceBlocker() == nil && !$0.hasSilentMember
        }
        let reader = addRedisClient(at: machine)
        for model in models {
            send(model.pipeline(for: .get), of: reader)
            wait(until: "the read of \(model.key)", atMost: 20) { _ in reader.pipeline.isEmpty }
            guard reader.replies.first.map(model.isValue) != true else { continue }
            violations.append("a stall has lost the value of \(model.key) (E6)")
        }
    }

    private var hasSilentMember: Bool {
        let nodes = machinesInService.compactMap { $0.process?.node }
        return nodes.contains { node in
            nodes.contains { $0 !== node && node.context.isSilent($0.id) }
        }
    }

    private func use(_ models: inout [StallChecker], duringStallOf holder: SimulatedMachine) {
        let clients = models.map { _ in addRedisClient(at: random.pick(machinesInService)) }
        var inFlight: [StallChecker.Command?] = models.map { _ in nil }
        func collectReplies(_ index: Int) {
            guard clients[index].pipeline.isEmpty, let command = inFlight[index].take(),
                let fault = models[index].record(clients[index].replies, to: command)
            else { return }
            violations.append("during a stall, \(fault) (E6)")
        }
        func sendCommands() {
            for index in models.indices where clients[index].pipeline.isEmpty {
                collectReplies(index)
                let command = random.pick(StallChecker.Command.allCases)
                inFlight[index] = command
                send(models[index].pipeline(for: command), of: clients[index])
            }
        }
        // The stall begins in the middle of the first commands, which leaves promises behind.
        sendCommands()
        run(until: now + Int64.random(in: 0...4_000_000, using: &random))
        let healAction = stall(holder)
        let longest: Int64 = plan.topologyScript == nil ? 6 : 3
        let length = Int64.random(in: Self.second / 2...longest * Self.second, using: &random)
        for _ in 1..<Self.maxStallCommands {
            run(until: now + length / Int64(Self.maxStallCommands))
            sendCommands()
        }
        run(until: now + length / Int64(Self.maxStallCommands))
        apply(healAction)
        wait(until: "the commands of the stall", atMost: 30) { _ in
            clients.allSatisfy(\.pipeline.isEmpty)
        }
        for index in models.indices { collectReplies(index) }
    }

    private func stall(_ holder: SimulatedMachine) -> FaultScheduleState.HealAction {
        log { "n\(holder.index) stalls" }
        guard !random.oneIn(3) else {
            holder.isPaused = true
            return .resume(holder.index)
        }
        let others = machinesInService.map(\.index).filter { $0 != holder.index }
        let peers = random.oneIn(2) ? others : [random.pick(others)]
        return block(peers.flatMap { [($0, holder.index), (holder.index, $0)] })
    }
}
