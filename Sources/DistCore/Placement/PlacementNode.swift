/// A member reduced to the attributes that replica placement needs. Zones and hosts are numbered in
/// label order.
struct PlacementNode {
    let member: Int
    let weight: Int
    let zone: Int
    /// The host number. Each host is in one zone, and a member without a host label counts as its
    /// own host.
    let host: Int
}

/// The members that are eligible to own partitions, with their zones and hosts.
struct PlacementNodes {
    let all: [PlacementNode]
    /// The number of distinct zones and hosts, followed by the zone and host of each node.
    let zones: Int
    let hosts: Int
    let zoneOfNode: [Int]
    let hostOfNode: [Int]
    /// Number of owners per partition.
    let width: Int
    /// The most owners of a partition in one zone. It is less than half of them where the hosts
    /// allow that, so that a quorum survives the loss of any zone.
    let maxOwnersPerZone: Int

    /// Leaving members are excluded, unless all members are leaving.
    init(_ members: [Member], replicas: Int) {
        let staying = members.indices.filter { members[$0].state != .leaving }
        let eligible = staying.isEmpty ? Array(members.indices) : staying
        let zoneLabels = Set(eligible.map { members[$0].zone }).sorted()
        let processes = Set(eligible.map { Self.processLabel(members[$0]) }).count
        width = min(replicas, processes)
        // With too few hosts, spread the replicas over processes, as over the nodes of one host.
        let separatesProcesses =
            Set(eligible.map { Self.hostLabel(members[$0]) }).count < width
            && processes < eligible.count
        let label = { Self.hostLabel($0) + (separatesProcesses ? Self.processLabel($0) : "") }
        let hostLabels = Set(eligible.map { label(members[$0]) }).sorted()
        all = eligible.map { index in
            let member = members[index]
            return PlacementNode(
                member: index, weight: max(1, Int(member.weight)),
                zone: zoneLabels.firstIndex(of: member.zone) ?? 0,
                host: hostLabels.firstIndex(of: label(member)) ?? 0)
        }
        zoneOfNode = all.map(\.zone)
        hostOfNode = all.map(\.host)
        zones = zoneLabels.count
        hosts = hostLabels.count
        let minority = (width - 1) / 2
        var hostsOfZone = Array(repeating: Set<Int>(), count: zones)
        for node in all { hostsOfZone[node.zone].insert(node.host) }
        let room = hostsOfZone.reduce(0) { $0 + min(minority, $1.count) }
        maxOwnersPerZone = zones < width && room >= width ? minority : width
    }

    private static func processLabel(_ member: Member) -> String {
        "\0" + (member.process.isEmpty ? member.id.description : member.process)
    }

    /// A label that identifies the member's host: its zone, its host label and, if that is empty,
    /// its ID. The NUL separator is unambiguous, because labels never contain one.
    private static func hostLabel(_ member: Member) -> String {
        let own = member.host.isEmpty ? member.id.description : ""
        return [member.zone, member.host, own].joined(separator: "\0")
    }
}
