import GrepvineDistCore

/// The commands that take members out of the cluster.
extension Command {
    package static let leave = Command(
        "leave", arguments: "NAME...", arity: 1...Int.max,
        summary: "Move all data away from live members, and stop them.",
        details: [
            "Refuses if the other members lack the space, or are too few for the"
                + " replication factor. A cache, which has s3fifo and no data directories, may"
                + " shrink to one process. For a process with several cores, give the process's"
                + " --name.",
            "Waits until the members have left and stopped. Exit code 1 means that the"
                + " leave was aborted, that --timeout expired, or that a member has left but still"
                + " runs. Interrupting the command does not abort the leave; `grepvine topology"
                + " abort` does.",
        ]
    ) { invocation in
        try await invocation.watchTopology { watcher in
            let first = try await watcher.fetch()
            let names = invocation.names.filter {
                !invocation.values[.ifMember] || !first.members(named: [$0]).isEmpty
            }
            guard !names.isEmpty else { return invocation.print(first) }
            let named = first.members(named: names).map(\.member.id)
            let started = try await watcher.submit(.leave(names))
            guard !invocation.values[.noWait] else {
                return try await watcher.finish { _, _ in true }
            }
            try await watcher.finish { report, _ in
                let remaining = named.compactMap(report.topology.member)
                try require(
                    remaining.allSatisfy { $0.state == .leaving }, "the leave was aborted",
                    .negative)
                return remaining.isEmpty
            }
            for member in named.compactMap(started.member) {
                try await watcher.awaitExit(of: member)
            }
        }
    }

    package static let remove = Command(
        "remove", arguments: "NAME...", arity: 1...Int.max,
        summary: "Remove dead members, and restore their replicas on the others.",
        details: [
            "A member that has only just failed is removed once gossip has declared it dead."
                + " Remove members that were lost together with one command.",
            "Refuses without --force if the members may have the only copy of a write that was"
                + " acknowledged at QUORUM.",
            "Waits until all replicas are restored. Exit code 1 means that --timeout expired.",
        ]
    ) { invocation in
        let names = invocation.names
        let console = invocation.console
        return try await invocation.watchTopology { watcher in
            let first = try await watcher.fetch()
            if first.members(named: names).contains(where: { $0.state.condition == .unreachable }) {
                console.printMessage("waiting for gossip to confirm the failure")
            }
            let (before, _) = try await watcher.wait(showsProgress: false) {
                !$0.mayBeDeclaredDead(names, after: $1)
            }
            let force = invocation.values[.force]
            let started = try await watcher.submit(.remove(names, force: force))
            for warning in started.removalWarnings(since: before, isForced: force) {
                console.warn("warning: \(warning)")
            }
            let waits = !invocation.values[.noWait]
            try await watcher.finish { report, _ in
                !waits || report.topology.plan == nil
            }
        }
    }
}

extension TopologyReport {
    /// The members with one of these node names or process names.
    func members(named names: [String]) -> [(member: Member, state: MemberState)] {
        zip(topology.members, members).filter { member, state in
            names.contains(state.name) || !member.process.isEmpty && names.contains(member.process)
        }
    }

    /// Whether it is worth waiting longer for a named member to be declared dead. The connection to
    /// a machine that has lost power stays open until a probe fails.
    func mayBeDeclaredDead(_ names: [String], after elapsed: Duration) -> Bool {
        members(named: names).contains {
            switch $0.state.condition {
            case .up, .recovering: elapsed < .seconds(3)
            case .unreachable: elapsed < .seconds(60)
            case .dead: false
            }
        }
    }
}

extension Topology {
    /// Describes the data and the redundancy that were lost with the members that `report` had and
    /// this topology lacks. Only a forced removal can lose data.
    func removalWarnings(since report: TopologyReport, isForced: Bool) -> [String] {
        let old = report.topology
        let recovering = zip(old.members, report.members).filter { $1.condition == .recovering }
            .map(\.0.id)
        var lost = 0
        var weakened = 0
        for partition in Partition.all where isForced {
            let owners = old.establishedOwners(of: partition)
            let kept = owners.filter { member($0) != nil }
            if kept.isEmpty {
                lost += 1
            } else if kept.count < owners.count,
                kept.count(where: { !recovering.contains($0) }) <= old.maxStaleOwners(of: partition)
            {
                weakened += 1
            }
        }
        var warnings: [String] = []
        if lost > 0 {
            let verb = lost == 1 ? "is" : "are"
            warnings.append(
                "\(lost.counted("partition")) had no other owner, and \(verb) now empty")
        }
        if weakened > 0 {
            let owners = weakened == 1 ? "its owners" : "their owners"
            warnings.append(
                "\(weakened.counted("partition")) lost a majority of \(owners), counting those that"
                    + " are recovering; writes that only the removed members had are lost")
        }
        if targetCopies < replicas {
            warnings.append(
                "the remaining members can keep only \(targetCopies) of the \(replicas) replicas of"
                    + " each key; add a node")
        }
        return warnings
    }
}
