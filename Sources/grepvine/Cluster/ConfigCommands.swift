import Grepvine
import GrepvineDistCore
import GrepvineJSON
import GrepvineNodeCore
import GrepvineReports
import GrepvineTools

extension Command {
    static let configList = Command(
        "config list", summary: "Show the settings that have one value in the whole cluster."
    ) { invocation in
        let topology = try await invocation.cluster.use { try await $0.topology() }
        let list = ClusterSettingList(topology)
        invocation.print(list.text, json: list.json)
        return .success
    }

    static let configSet = Command(
        "config set", arguments: "NAME VALUE",
        summary: "Change a setting on all nodes of the cluster.",
        details: [
            "NAME is replicas, weight.NODE, "
                + ClusterSetting.all.map(\.name).joined(separator: ", ")
                + ". Values are written as for the flags of `serve`. A change of replicas or of a"
                + " weight starts a rebalance.",
            "Asks first if the change would make nodes evict data that they hold now.",
            SettingRollout.help,
        ]
    ) { invocation in
        let name = "\(invocation.arguments[0])"
        let value = "\(invocation.arguments[1])"
        let rollout = try await invocation.cluster.use { client in
            try await invocation.confirmEviction(setting: name, to: value, client)
            let topology = try await client.change(topology: .set(name: name, value: value))
            var rollout = SettingRollout(name: name, topology: topology)
            await rollout.wait(client, timeout: invocation.values[.timeout])
            return rollout
        }
        invocation.print(rollout.text, json: rollout.json)
        return rollout.exitCode
    }
}

extension Invocation {
    fileprivate func confirmEviction(
        setting name: String, to value: String, _ client: GrepvineClient
    )
        async throws
    {
        guard !values[.confirmSetting] else { return }
        let bytes = try await EvictionForecast.bytes(setting: name, to: value, client)
        guard bytes > 0 else { return }
        let warning =
            "\(name) \(value) would delete keys: the fullest node would evict about"
            + " \(ByteSizeFormat.approximate(bytes))"
        try require(console.canAsk, "\(warning); use --yes to confirm; nothing was changed")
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
        let members = topology.members.map { ($0.weightSetting, $0.weight) }
        let weights = Dictionary(members) { first, _ in first }
        values =
            [("replicas", "\(topology.replicas)")]
            + topology.settings.values.sorted(by: <).map { ($0.key, $0.value) }
            + weights.sorted(by: <).map { ($0.key, "\($0.value)") }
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

extension SettingRollout {
    private var value: String? {
        ClusterSettingList(topology).values.first { $0.name == name }?.value
    }

    var text: String { text(value: value ?? "changed") }

    var json: String {
        JSONWriter.line { json in
            json.member("name", name)
            json.member("value", value)
            writeProgress(to: &json)
            json.member("moves", topology.remainingMoves)
        }
    }
}
