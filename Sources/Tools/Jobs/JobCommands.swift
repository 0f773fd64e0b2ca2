import Grepvine
import GrepvineDistCore

/// The commands that show and cancel jobs, and `compact`.
extension Command {
    package static let jobs = Command(
        "jobs", summary: "List jobs: deletions and expiries by pattern, imports and compactions.",
        details: [
            "`grepvine grep --delete`, `grepvine grep --expire` and `grepvine import` start jobs."
                + " Users see their own jobs, and administrators all. A finished job is kept for"
                + " a day, or until 64 later ones have finished."
        ], run: listJobs)

    package static let compact = Command(
        "compact", summary: "Remove deleted and overwritten values from memory and disk.",
        details: [
            "Starts a job in which every node rewrites its data and replaces its compression"
                + " dictionaries, while it serves requests. That also removes the names of deleted"
                + " keys and tags. Only administrators may run it.",
            "Exit code 3 means that values may remain, for example on a node that is down. The"
                + " command names the nodes and reasons. Interrupting it does not stop the job.",
        ]
    ) { invocation in
        try await invocation.cluster.use {
            try await JobWatcher.start(.compact([]), $0, invocation)
        }
    }

    package static let jobsList = Command(
        "jobs list", summary: "List jobs, like `grepvine jobs`.", run: listJobs)

    package static let jobsShow = Command(
        "jobs show", arguments: "ID", summary: "Show a job's progress and errors on each node."
    ) { invocation in
        let report = try await invocation.cluster.use { try await $0.jobs(.show(invocation.jobID)) }
        invocation.print(report) { $0.details(at: report.time) }
        return .success
    }

    package static let jobsCancel = Command(
        "jobs cancel", arguments: "ID", summary: "Stop a job.",
        details: [
            "Changes that the job has made remain. The nodes stop within about a second. Exit code"
                + " 1 means that the job had already completed or failed."
        ]
    ) { invocation in
        let report = try await invocation.cluster.use {
            try await $0.jobs(.cancel(invocation.jobID))
        }
        invocation.print(report) { $0.summary + "\n" }
        return report.jobs.first?.state == .cancelled ? .success : .negative
    }

    package static let jobsWait = Command(
        "jobs wait", arguments: "ID", summary: "Show a job's progress until it has finished.",
        details: [
            "Exit code 1 means that --timeout expired, 3 that the job was cancelled, has failed or"
                + " has rejected or unreadable documents. Interrupting the command does not stop"
                + " the job."
        ]
    ) { invocation in
        try await invocation.cluster.use { client in
            try await JobWatcher(id: invocation.jobID, invocation: invocation)
                .wait(client, timeout: invocation.values[.waitLimit])
        }
    }

    @Sendable private static func listJobs(_ invocation: Invocation) async throws -> ExitCode {
        let report = try await invocation.cluster.use { try await $0.jobs(.list) }
        if invocation.values[.json] {
            invocation.print(report, as: \.summary)
        } else if report.jobs.isEmpty {
            invocation.console.printMessage("no jobs")
        } else {
            invocation.console.output.write(Job.table(of: report.jobs))
        }
        return .success
    }
}

extension Invocation {
    fileprivate var jobID: String { arguments[0].description }
}
