import GrepvineClient
import GrepvineDistCore
import GrepvineEngine
import GrepvineFrontends
import GrepvineGossip
import GrepvineTransport

extension Command {
    static let configList = Command(
        "config list", summary: "Show the settings that have one value in the whole cluster."
    ) { invocation in
        let topology = try await invocation.cluster.use { try await $0.topology() }
        let list = ClusterSettingList(topology)
        invocation.console.output.write(invocation.values.toggle("json") ? list.json : list.text)
        return .success
    }

    static let configSet = Command(
        "config set", arguments: "NAME VALUE", arity: 2...2,
        summary: "Change a setting on all nodes of the cluster.",
        details: [
            "NAME is replicas, weight.NODE, "
                + ClusterSetting.all.map(\.name).joined(separator: ", ")
                + ". Values are written as for the flags of `serve`. A change of replicas or of a"
                + " weight starts a rebalance.",
            "Asks first if the change would make nodes evict data that they hold now.",
            "Waits until each live member has applied the change. Exit code 1 means that one has"
                + " not confirmed it within --timeout; the change stays in effect.",
        ]
    ) { invocation in
        let (name, value) = ("\(invocation.arguments[0])", "\(invocation.arguments[1])")
        let rollout = try await invocation.cluster.use { client in
            try await invocation.confirmEviction(setting: name, to: value, client)
            let topology = try await client.change(topology: .set(name: name, value: value))
            var rollout = SettingRollout(name: name, topology: topology)
            await rollout.wait(client, timeout: invocation.values.duration("timeout"))
            return rollout
        }
        invocation.console.output.write(
            invocation.values.toggle("json") ? rollout.json : rollout.text)
        return rollout.pending.isEmpty ? .success : .negative
    }
}

extension Invocation {
    fileprivate func confirmEviction(setting name: String, to value: String, _ client: Client)
        async throws
    {
        guard !values.toggle("yes") else { return }
        let bytes = try await EvictionForecast.bytes(setting: name, to: value, client)
        guard bytes > 0 else { return }
        let warning =
            "\(name) \(value) would delete keys: the fullest node would evict about"
            + " \(ByteSizeFormat.approximate(bytes))"
        guard console.canAsk else {
            throw CommandError("\(warning); use --yes to confirm; nothing was changed")
        }
        try console.confirm("\(warning). Continue?")
    }
}

/// The output of `config list`: the version and the values of the cluster settings.
struct ClusterSettingList {
    private let version: UInt64
    let values: [(name: String, value: String)]

    init(_ topology: Topology) {
        version = topology.settings.version
        // The nodes of one process share their weight.
        let weights = Dictionary(
            topology.members.map { ($0.process.isEmpty ? $0.name : $0.process, $0.weight) }
        ) { first, _ in first }
        values =
            [("replicas", "\(topology.replicas)")]
            + topology.settings.values.sorted(by: <).map { ($0.key, $0.value) }
            + weights.sorted(by: <).map { ("weight.\($0.key)", "\($0.value)") }
    }

    var text: String {
        let note = version == 0 ? ": each node follows its flags until all have reported" : ""
        return "settings version \(version)\(note)\n"
            + TextTable.text(values.map { [$0.name, $0.value] }, leftAligned: 2)
    }

    var json: String {
        JSONWriter.line { json in
            json.member("version", Int(clamping: version))
            json.object("settings") { json in
                for (name, value) in values { json.member(name, value) }
            }
        }
    }
}

/// The result of a change of the cluster settings: which members have applied the new version.
struct SettingRollout: Sendable {
    let name: String
    /// The topology that contains the change.
    let topology: Topology
    private var applied: Set<NodeID> = []
    /// The members that are dead or stopped. They apply the change when they return.
    private var down: Set<NodeID> = []

    init(name: String, topology: Topology) { (self.name, self.topology) = (name, topology) }

    /// The names of the live members that have not confirmed the change.
    var pending: [String] { names { !applied.contains($0) && !down.contains($0) } }

    private func names(where isIncluded: (NodeID) -> Bool) -> [String] {
        topology.members.filter { isIncluded($0.id) }.map(\.name).sorted()
    }

    /// Polls the members until all live ones have applied the change, or the time is up.
    mutating func wait(_ client: Client, timeout: Duration) async {
        let deadline = ContinuousClock.now + timeout
        while true {
            if let memberList = try? await MemberList.fetch(client) {
                let waiting = memberList.members.filter { !applied.contains($0.id) }
                down = Set(waiting.filter { !$0.liveness.isLive }.map(\.id))
                for member in waiting where member.liveness.isLive {
                    let reports = try? await client.settings(
                        of: memberList.address(of: member), timeout: min(timeout, .seconds(1)))
                    guard let version = reports?.settingsVersion else { continue }
                    if version >= topology.settings.version { applied.insert(member.id) }
                }
            }
            guard !pending.isEmpty, ContinuousClock.now < deadline,
                (try? await Task.sleep(for: .milliseconds(50))) != nil
            else { return }
        }
    }

    private var value: String? {
        ClusterSettingList(topology).values.first { $0.name == name }?.value
    }

    var text: String { text(value: value ?? "changed") }

    func text(value: String) -> String {
        var text =
            "\(name) is \(value) in settings version \(topology.settings.version),"
            + " applied by \(applied.count) of \(topology.members.count) members\n"
        for member in names(where: down.contains) {
            text += "  \(member) is down, and applies it when it returns\n"
        }
        for member in pending { text += "  \(member) has not confirmed it\n" }
        guard topology.remainingMoves > 0 else { return text }
        return text
            + "\(topology.remainingMoves) moves are left; see grepvine topology --wait\n"
    }

    var json: String {
        JSONWriter.line { json in
            json.member("name", name)
            json.member("value", value)
            writeProgress(to: &json)
            json.member("moves", topology.remainingMoves)
        }
    }

    func writeProgress(to json: inout JSONWriter) {
        json.member("version", Int(clamping: topology.settings.version))
        json.member("applied", names(where: applied.contains))
        json.member("down", names(where: down.contains))
        json.member("pending", pending)
    }
}
