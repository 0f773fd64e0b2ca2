import GrepvineDistCore
import GrepvineJSON
import GrepvineReports

/// Jobs as the command line shows them.
extension Job {
    /// One line with the state and the counts.
    var summary: String { "job \(id) \(state.rawValue): \(progress)" }

    /// The counts, such as `12 of 40 documents deleted, 3 of 16 parts done`.
    var progress: String {
        if case .compact = specification {
            let nodes = parts.count.counted("node")
            let text = "\(doneParts - counts.rejected) of \(nodes) fully compacted"
            return isFinished ? text : text + ", \(position / max(1, parts.count)) % done"
        }
        let counts = counts
        var total: Int? = nil
        var verb: String = "stored"
        if case .grep(let work) = specification {
            // Documents that were written after the count may have been changed too.
            total = work.expectedCount.map { max($0, counts.applied) }
            verb = work.action == .delete ? "deleted" : "set to expire"
        }
        let documents = (total ?? counts.applied).counted("document", grouped: true)
        var text = (total == nil ? "" : "\(counts.applied.grouped) of ") + "\(documents) \(verb)"
        let unseen = (total ?? 0) - counts.applied - counts.skipped - counts.rejected
        let others: KeyValuePairs<String, Int> = [
            "changed meanwhile": counts.skipped, "rejected": counts.rejected,
            "left alone": counts.untested, "not recognized": counts.unrecognized,
            "unreadable": counts.unreadable,
            "gone or no longer matching": state == .completed ? unseen : 0,
        ]
        for (label, count) in others where count > 0 { text += ", \(count.grouped) \(label)" }
        guard state != .completed else { return text }
        return text + ", \(doneParts) of \(parts.count.counted("part")) done"
    }

    /// The line that shows the progress. A terminal may cut off its end.
    var progressLine: String {
        progress + (errorLines.last.map { "; last error on \($0)" } ?? "")
    }

    /// One line for each kind of error that a worker has reported.
    var errorLines: [String] {
        errors.map {
            let times = $0.count > 1 ? " (\($0.count.grouped) times)" : ""
            return TerminalText.line("\($0.worker): \($0.code): \($0.message)\(times)")
        }
    }

    static func table(of jobs: [Job]) -> String {
        let header = ["ID", "KIND", "STATE", "OWNER", "CREATED", "PARTS", "DOCUMENTS", "SUBJECT"]
        let rows = jobs.map { job in
            [
                job.id, job.specification.kind, job.state.rawValue, job.owner.name,
                job.createdAt.rfc3339.prefix(19) + "Z", "\(job.doneParts)/\(job.parts.count)",
                job.counts.applied.grouped,
                TerminalText.line(String(job.subject.prefix(40))),
            ]
        }
        return TextTable.text([header] + rows, leftAligned: header.count)
    }

    func details(at now: GrepvineTime) -> String {
        var rows = [["job", id], ["kind", specification.kind], ["state", state.rawValue]]
        rows += selection.map { [$0.name, TerminalText.line($0.value)] }
        rows += [["owner", owner.name], ["created", createdAt.rfc3339]]
        rows += [["updated", updatedAt.rfc3339], ["progress", progress]]
        let waiting = waitingParts(at: now)
        rows.append(
            ["parts", "\(doneParts) done, \(waiting) waiting, \(repeatedParts) claimed again"])
        var text = TextTable.text(rows, leftAligned: 2)
        let workers = workers(at: now).map {
            [
                TerminalText.line($0.name), $0.isActive ? "working" : "idle", "\($0.doneParts)",
                $0.counts.applied.grouped,
            ]
        }
        if !workers.isEmpty {
            let header = ["WORKER", "STATE", "PARTS", "DOCUMENTS"]
            text += "\n" + TextTable.text([header] + workers, leftAligned: 2)
        }
        if !errors.isEmpty { text += "\nerrors:\n" + errorLines.map { "  \($0)\n" }.joined() }
        return text
    }

    private var selection: [(name: String, value: String)] {
        if case .compact = specification { return [] }
        guard case .grep(let work) = specification else { return [("file", subject)] }
        var rows = [(work.query.options.inverted ? "not pattern" : "pattern", subject)]
        if isFinished { rows = [] }
        switch work.query.target {
        case .values: break
        case .rawValues: rows.append(("target", "stored bytes"))
        case .keys: rows.append(("target", "key names"))
        case .unreadableValues: rows = [("target", "unreadable values")]
        case .unrecognizedValues: rows = [("target", "unrecognized values")]
        }
        if !work.query.keyPrefix.isEmpty {
            rows.append(("prefix", String(decoding: work.query.keyPrefix, as: UTF8.self)))
        }
        if work.query.idOffset > 0 { rows.append(("IDs from byte", "\(work.query.idOffset)")) }
        if let database = work.query.database { rows.append(("database", "\(database)")) }
        let filter = work.searchQuery.filter
        rows += filter.globs.map { ("glob", $0) }
        rows += filter.required.map { ("and", $0) }
        rows += filter.excluded.map { ("not", $0) }
        if let path = filter.jsonPath { rows.append(("JSON path", path)) }
        if let time = filter.notBefore { rows.append(("newer than", time.rfc3339)) }
        if let time = filter.before { rows.append(("older than", time.rfc3339)) }
        if case .expire(let ttl) = work.action { rows.append(("TTL", DurationFormat.text(ttl))) }
        if let cutoff = work.cutoff { rows.append(("cutoff", cutoff.wall.rfc3339)) }
        return rows
    }
}

extension Invocation {
    /// Prints each job of a report as a JSON line, or as the given text.
    func print(_ report: JobReport, as text: (Job) -> String) {
        for job in report.jobs {
            console.output.write(
                values[.json]
                    ? JSONWriter.line { job.writeMembers(to: &$0, at: report.time) } : text(job))
        }
    }
}
