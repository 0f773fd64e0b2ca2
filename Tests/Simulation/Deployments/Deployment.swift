import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore

/// The machines that one operator has configured as a cluster.
struct Deployment {
    enum Kind: CaseIterable {
        case cache, storeInMemory, storeOnDisk
    }

    /// How the nodes find each other.
    enum Seeds: Equatable {
        /// Every node lists the addresses of the first `count` founders.
        case addresses(count: Int)
        /// Every node has this host name, which resolves to the addresses of all nodes.
        case name(String)
        /// The first node has no seeds, and the others have its address.
        case firstNode
    }

    /// The label in keys and in messages.
    let label: String
    let kind: Kind
    let seeds: Seeds
    let founders: [SimulatedMachine]
    /// The machines that may join later.
    var spares: [SimulatedMachine] = []
    /// The high half of the cluster ID, which forks share; nil until the cluster has formed.
    var lineage: UInt64?

    var machines: [SimulatedMachine] { founders + spares }
    var machinesInService: [SimulatedMachine] { machines.filter(\.isInService) }

    /// The key that only this deployment's clients write.
    var key: GrepvineKey { GrepvineKey("written in \(label)") }

    /// Configures the machines, whose names are `prefix` and a number.
    func configure(namePrefix prefix: String) {
        let addresses = founders.map(\.configuration.address)
        for (number, machine) in machines.enumerated() {
            machine.rename("\(prefix)\(number)")
            machine.isInService = number < founders.count
            machine.hasDisk = kind == .storeOnDisk
            machine.wal = kind == .storeOnDisk ? SimulatedDisk(isSynced: true) : nil
            machine.configuration.expectedNodes = founders.count
            if kind == .cache {
                machine.configuration.limits.maxMemory = 512 << 10
                machine.configuration.limits.eviction = .s3fifo
            }
            switch seeds {
            case .addresses(let count):
                machine.configuration.seeds = Array(addresses.prefix(count))
            case .name(let host):
                machine.configuration.seeds = [GrepvineAddress(host: host, port: addresses[0].port)]
            case .firstNode:
                machine.configuration.seeds = number == 0 ? [] : [addresses[0]]
                machine.configuration.expectedNodes = nil
            }
        }
    }

    /// Updates the DNS records that this deployment's machines see.
    func publishRecords() {
        let addresses = machinesInService.map(\.configuration.address)
        for machine in machines { machine.resolvedSeeds = addresses }
    }

    /// The reason why the machines in service are not one ready cluster; nil if they are.
    var blocker: String? {
        let members = machinesInService
        for machine in members {
            guard let node = machine.process?.node else { return "\(machine.label) is down" }
            if let reason = node.notReadyReason { return "\(machine.label): \(reason)" }
            guard let topology = node.topology, topology.plan == nil,
                topology.members.count == members.count, node.context.votes != nil,
                topology.clusterID == members[0].process?.node.topology?.clusterID,
                topology.members.allSatisfy({ node.context.isReachable($0.id) })
            else { return "\(machine.label) lacks members of \(label)" }
        }
        return nil
    }
}

extension SimulatedMachine {
    /// The name and the number of the machine, since two machines can have one name.
    var label: String { "\(name) (machine \(index))" }

    /// Sets the name, and derives the ID from it as the server does.
    func rename(_ name: String) {
        configuration.name = name
        let bytes = Array(name.utf8)
        id = NodeID(
            high: FastHash.hash(bytes.span.bytes, secret: 1),
            low: FastHash.hash(bytes.span.bytes, secret: 2))
    }
}
