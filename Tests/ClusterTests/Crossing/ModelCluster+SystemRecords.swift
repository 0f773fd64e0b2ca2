import Testing

/// The job and the idempotency key that every column runs beside. No listing may show their
/// records, and nothing but FLUSHALL may remove them.
extension ModelCluster {
    private static let document = #"{"id":"ingested"}"#

    /// Ingests a document with an idempotency key, and deletes it with a job.
    func createSystemRecords() async throws {
        try await eventually("the cluster stores idempotency keys") {
            try ingest([Self.document], idempotencyKey: "shared").contains(#""stored":1,"#)
        }
        try await tool(["grep", "ingested", "--delete", "--yes"])
        try await awaitSync()
        systemRecordBytes = try memoryInUse().max() ?? 0
    }

    /// Checks that the job is listed and that a repeated ingest is recognised, or that both records
    /// are gone.
    func checkSystemRecords(exist: Bool) async throws {
        let jobs = try await tool(["jobs", "list", "--json"], exitCodes: [0, 1])
        if jobs.isEmpty == exist { fail(nil, "the jobs are \(jobs)") }
        guard exist else { return }
        let reply = try ingest([Self.document], idempotencyKey: "shared")
        if !reply.contains(#""idempotent":true"#) { fail(nil, "a repeated ingest got \(reply)") }
    }

    /// Allows for the records of further jobs or idempotency keys in the checks of memory. The
    /// allowance is far below the size of a large value.
    func allowSystemRecords(_ count: Int) { systemRecordBytes += count * 4096 }
}
