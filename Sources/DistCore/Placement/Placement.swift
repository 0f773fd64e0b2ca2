/// Replica placement: computes the owner table as a pure function of the previous table and the
/// members (P1). A partition's replicas go to distinct nodes and, as far as possible, distinct
/// hosts and zones. Replicas and preferred owners are balanced by weight, with as little data
/// movement as that allows.
enum Placement {
    /// Returns the owner table as indexes into `members`, which must be sorted by ID. Each
    /// partition's preferred owner comes first.
    static func table(old: Topology?, members: [Member], replicas: Int) -> [UInt16] {
        precondition(!members.isEmpty && replicas > 0, "cannot place \(replicas) replicas on \(members.count) members")
        let sites = Sites(members, replicas: replicas)
        let retained = old.map { Retained($0, sites: sites, members: members) }
        var assignment: Assignment
        if let retained, retained.isAnything {
            assignment = Assignment(sites, table: retained.table)
            assignment.openRepeats()
            assignment.balance()
        } else {
            let quotas = sites.quotas(load: Array(repeating: 0, count: sites.all.count))
            assignment = Assignment(sites, table: WrapLayout(sites, quotas: quotas).table)
        }
        let nobody: [UInt16?] = Array(repeating: nil, count: Partition.count)
        let owners = FirstOwners(assignment, preferred: retained?.first ?? nobody)
        return owners.table.map { UInt16(sites.all[Int($0)].member) }
    }
}

/// The assignments of the previous owner table whose nodes are still eligible.
private struct Retained {
    /// The node index, or `unassigned`, at each position.
    var table: [UInt16] = []
    /// Each partition's previous preferred owner; nil if that node is no longer eligible.
    var first: [UInt16?] = []

    var isAnything: Bool { first.contains { $0 != nil } || table.contains { $0 != .max } }

    init(_ old: Topology, sites: Sites, members: [Member]) {
        var siteOfMember: [UInt16?] = Array(repeating: nil, count: members.count)
        for (site, place) in sites.all.enumerated() { siteOfMember[place.member] = UInt16(site) }
        let siteOfOld = old.members.map { gone in
            members.firstIndex { $0.id == gone.id }.flatMap { siteOfMember[$0] }
        }
        for partition in Partition.all {
            let owners = old.ownerIndexes(of: partition).map { siteOfOld[Int($0)] }
            first.append(owners.first ?? nil)
            // If the replication factor shrinks, keep the most preferred owners.
            let kept = owners.compactMap { $0 }.prefix(sites.width)
            table += kept
            table += Array(repeating: Assignment.hole, count: sites.width - kept.count)
        }
    }
}
