import Glibc
import GrepvineClient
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

    /// - Parameter known: The report of the job's creation, if the command has created it.
    func wait(_ client: Client, from known: JobReport? = nil, timeout: Duration? = nil)
        async throws -> ExitCode
    {
        let (console, hint) = (console, continuationHint)
        let clearLine = console.errors.isTerminal ? "\r\u{1b}[K" : ""
        let start = ContinuousClock.now
        var report = if let known { known } else { try await client.jobs(.show(id)) }
        var (repliedAt, throttle) = (ContinuousClock.now, ProgressThrottle())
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
            let line = job.progress + (job.errorLines.last.map { "; last error on \($0)" } ?? "")
            if console.errors.isTerminal {
                console.errors.write(clearLine + line.prefix(79))
                _ = console.errors.flush()
            } else if let text = throttle.textIfDue(line, at: elapsed) {
                console.printMessage(text)
            }
            try await Task.sleep(for: Self.pollInterval)
            do {
                (report, repliedAt) = (try await client.jobs(.show(id)), .now)
            } catch {
                let isFinal = [.unknownJob, .permissionDenied, .unauthenticated].contains(
                    error.code)
                guard isFinal || repliedAt.duration(to: .now) > Self.maxSilence else { continue }
                if !isFinal { console.printMessage("\(clearLine)grepvine: \(hint)") }
                throw error
            }
        }
        console.errors.write(clearLine)
        _ = console.errors.flush()
        return finish(report)
    }

    private func finish(_ report: JobReport) -> ExitCode {
        invocation.print(report) { $0.summary + "\n" }
        guard let job = report.jobs.first else { return .failure }
        guard job.state == .completed, job.counts.rejected == 0 else {
            for line in job.errorLines { console.printMessage("grepvine: \(line)") }
            return .partial
        }
        if job.specification.runsOnNodes, job.repeatedParts > 0 {
            console.printMessage(
                "grepvine: \(job.repeatedParts) of \(job.parts.count) parts had to be resumed, so"
                    + " the counts may be too low")
        }
        guard job.counts.unreadable > 0 else { return .success }
        console.printMessage(
            "grepvine: incomplete: unreadable values may still hold a match; list their keys with"
                + " `grepvine grep --unreadable`")
        return .partial
    }
}
