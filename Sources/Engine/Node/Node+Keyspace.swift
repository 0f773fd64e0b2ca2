package import GrepvineDataTypes
import GrepvineDistCore
package import GrepvineNodeCore
package import GrepvineQueries

/// Dispatch for `KeyListings` and `DatabaseFlushes`.
extension Node {
    /// Starts KEYS, SCAN, RANDOMKEY or DBSIZE. It ends with `NodeEffect.keys` or a failure.
    package func scanKeys(_ scan: KeyScan, _ request: RequestID) {
        listings.begin(scan, request, &keyspaceQueries, context, replica)
        dispatchEvents()
    }

    /// Starts FLUSHDB; see `DatabaseFlushes.begin`. The caller must call `endBatch`.
    package func flush(
        database: Int, like template: Transaction, mayFlushAll: Bool, _ request: RequestID
    ) {
        guard requireTopology(request) else { return }
        context.metrics.requests += 1
        databaseFlushes.begin(
            database: database, like: template, mayFlushAll: mayFlushAll, request, &flushes,
            &keyspaceQueries, context, replica)
        dispatchEvents()
        startQueuedTransactions()
        resumeDeferredReads()
    }

    /// Takes the steps of a request that follow a result.
    ///
    /// On a single node, each step ends within the call that starts it. Its result then waits for
    /// this loop, so that the depth of the stack does not depend on the number of steps.
    func continueKeyspaceWork(of request: RequestID, after result: KeyspaceStepResult) {
        guard finishedKeyspaceSteps == nil else {
            finishedKeyspaceSteps?.append((result, request))
            return
        }
        finishedKeyspaceSteps = [(result, request)]
        while let (result, request) = finishedKeyspaceSteps?.popLast() {
            call(in: context.spans.span(of: request)) { takeStep(of: request, after: result) }
        }
        finishedKeyspaceSteps = nil
    }

    private func takeStep(of request: RequestID, after result: KeyspaceStepResult) {
        var next: Transaction?
        switch result {
        case _ where databaseFlushes.contains(request):
            next = databaseFlushes.advance(
                request, after: result, &keyspaceQueries, context, replica)
        case .page(let page) where listings.contains(request):
            next = listings.add(page, to: request, &keyspaceQueries, context, replica)
        case .page(let page): context.perform(.keys(page, request))
        case .response(let response): listings.fail(request, with: response, context)
        }
        guard let next else { return }
        context.metrics.requests += 1
        if admit(.transaction(next, request), request) {
            transactions.run(next, request, context, replica)
        }
    }
}
