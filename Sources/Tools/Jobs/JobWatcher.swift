import Glibc
import Grepvine
import GrepvineDistCore

/// Polls a job and shows its progress until it has finished.
struct JobWatcher {
    let id: String
    let invocation: Invocation

    private static let pollInterval = Duration.milliseconds(200)
    /// How long a wait continues while no node can read the job.
    private static let maxSilence = Duration.seconds(60)

    private var console: Console { invocation.console }

    /// The text for a command that ends before the job does.
    private var continuationHint: String {
        "job \(id) continues; follow it with `grepvine jobs wait \(id)`, or stop it with"
            + " `grepvine jobs cancel \(id)`"
    }

    /// Creates a job and, unless `--no-wait` was given, waits for it.
    static func start(_ work: JobSpecification, _ client: GrepvineClient, _ invocation: Invocation)
        async throws -> ExitCode
    {
        // With an ID of its own, the client can repeat the request after a lost reply.
        let id = String(UInt64.random(in: 1 << 44..<1 << 48), radix: 16)
        let report: JobReport
        do {
            report = try await client.jobs(.create(work, id: id))
        } catch {
            guard error.code == .timedOut || error.code == .disconnected || !error.isDefinite else {
                throw error
            }
            throw CommandError(
                "\(error.code.rawValue): \(error.cause); the job may have started, see"
                    + " `grepvine jobs show \(id)`")
        }
        guard !invocation.values[.detach] else {
            invocation.print(report) { $0.id + "\n" }
            return .success
        }
        invocation.console.printMessage("job \(id) started")
        return try await JobWatcher(id: id, invocation: invocation).wait(client, from: report)
    }

    /// - Parameter known: The report of the job's creation, if the command has created it.
    func wait(_ client: GrepvineClient, from known: JobReport? = nil, timeout: Duration? = nil)
        async throws -> ExitCode
    {
        let console = console
        let hint = continuationHint
        let clearLine = console.errors.isTerminal ? "\r\u{1b}[K" : ""
        let start = ContinuousClock.now
        var report = if let known { known } else { try await client.jobs(.show(id)) }
        var repliedAt = ContinuousClock.now
        var throttle = ProgressThrottle()
        if report.jobs.first?.isFinished == false {
            ShutdownSignals.install {
                console.printMessage("\(clearLine)grepvine: \(hint)")
                _exit(128 + SIGINT)
            }
        }
        while let job = report.jobs.first, !job.isFinished {
            let elapsed = start.duration(to: .now)
            if let timeout, elapsed >= timeout {
                console.printMessage("\(clearLine)grepvine: timed out; \(hint)")
                invocation.print(report) { $0.summary + "\n" }
                return .negative
            }
            let line = job.progressLine
            if console.errors.isTerminal {
                console.printMessage(clearLine + line.prefix(79), terminator: "")
            } else if let text = throttle.textIfDue(line, at: elapsed) {
                console.printMessage(text)
            }
            try await Task.sleep(for: Self.pollInterval)
            do {
                report = try await client.jobs(.show(id))
                repliedAt = .now
            } catch {
                let isFinal = [.unknownJob, .permissionDenied, .unauthenticated].contains(
                    error.code)
                guard isFinal || repliedAt.duration(to: .now) > Self.maxSilence else { continue }
                if !isFinal { console.printMessage("\(clearLine)grepvine: \(hint)") }
                throw error
            }
        }
        console.printMessage(clearLine, terminator: "")
        return finish(report)
    }

    private func finish(_ report: JobReport) -> ExitCode {
        invocation.print(report) { $0.summary + "\n" }
        guard let job = report.jobs.first else { return .failure }
        if case .compact = job.specification {
            console.printMessage(
                "what remains: the names of deleted keys in the change feed's history in memory,"
                    + " and bytes in buffers and freed disk blocks")
        }
        guard job.state == .completed, job.counts.rejected == 0 else {
            for line in job.errorLines { console.warn(line) }
            return .partial
        }
        if case .grep = job.specification, job.repeatedParts > 0 {
            console.warn(
                "\(job.repeatedParts) of \(job.parts.count.counted("part")) had to be resumed, so"
                    + " the counts may be too low")
        }
        guard job.counts.unreadable > 0 else { return .success }
        console.warn(
            "incomplete: unreadable values may still hold a match; list their keys with"
                + " `grepvine grep --unreadable`")
        return .partial
    }
}
