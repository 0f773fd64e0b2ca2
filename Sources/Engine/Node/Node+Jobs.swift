package import GrepvineDistCore
import GrepvineQueries
package import GrepvineReplication
package import GrepvineServices

/// Dispatch for `JobCoordinator`.
extension Node {
    /// Starts a request that the front end has authorised with `CommandRule.jobs`. The response is
    /// `.job` or a failure.
    package mutating func submit(_ request: JobRequest, by caller: Caller, _ id: RequestID) {
        guard requireTopology(id) else { return }
        if let failure = jobs.overload() { return context.reply(.failure(failure), to: id) }
        jobs.submit(request, by: caller, id, &context)
        performJobActions()
        // Outside `handle`, nothing else starts the atomic commands that have been queued.
        if !isBatching { endBatch() }
    }

    /// Delivers the responses that have arrived, and starts the work that is due.
    mutating func stepJobs() {
        for case (let number, let response?) in context.replies.components.take(for: .job) {
            jobs.receive(response, to: number, &context)
            performJobActions()
        }
        while jobs.resumeDelayed(&context) { performJobActions() }
        jobs.pollIfDue(&context)
        performJobActions()
        guard jobs.beginStep(access.table, context) else { return }
        while canAcceptRequests, jobs.issueCommand() { performJobActions() }
        jobs.endStep(&context)
        performJobActions()
    }

    mutating func performJobActions() {
        while let action = jobs.takeAction(&context) {
            switch action {
            case .request(let request, let id, let timeout):
                handleRequest(request, id, deadline: timeout)
                dispatchEvents()
            case .closeGreps: greps.sessionClosed(RequestOrigin.job.session, &context)
            }
        }
    }
}
