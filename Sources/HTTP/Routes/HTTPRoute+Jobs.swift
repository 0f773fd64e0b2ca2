import GrepvineDistCore
import GrepvineJSON

extension HTTPRoute {
    static let jobs: [HTTPRoute] = [
        HTTPRoute(
            method: "GET", path: "/v1/jobs", name: "listJobs",
            summary: "List the caller's jobs, or all jobs for an administrator",
            permission: .operation(Operation(.jobs)),
            responses: [.json(200, "The jobs, oldest first.", .object(["jobs": .array(of: job)]))]
                + recordProblems,
            handler: { _ in HTTPJobHandler(action: .list) }),
        HTTPRoute(
            method: "POST", path: "/v1/jobs", name: "createJob",
            summary: "Start a job that deletes or expires matching documents, or a compaction",
            permission: .operation(Operation(.jobs)), body: .buffered(limit: 1 << 20),
            requestBody: ["application/json": newJob],
            responses: [
                .json(201, "The new job.", job, headers: ["location": "The path of the job."]),
                .json(200, "The job that an earlier request with this ID has started.", job),
                .problem(415, "The body is not JSON."),
            ] + recordProblems,
            handler: { _ in HTTPJobHandler(action: .create) }),
        HTTPRoute(
            method: "GET", path: "/v1/jobs/{id}", name: "getJob",
            summary: "Show the progress and the errors of a job",
            permission: .operation(Operation(.jobs)), parameters: [jobParameter],
            responses: jobResponses, handler: { _ in HTTPJobHandler(action: .show) }),
        HTTPRoute(
            method: "POST", path: "/v1/jobs/{id}/cancel", name: "cancelJob",
            summary: "Cancel a job, unless it has finished",
            permission: .operation(Operation(.jobs)), parameters: [jobParameter],
            responses: jobResponses, handler: { _ in HTTPJobHandler(action: .cancel) }),
    ]

    private static let jobID = OpenAPISchema.string(
        matching: "^[A-Za-z0-9_-]{1,\(Job.maxNameLength)}$")
    private static let jobParameter = OpenAPIParameter.path("id", jobID, "The ID of the job.")
    private static let recordProblems: [OpenAPIResponse] = [
        .problem(409, "Another job has the ID, or the job's record was changed concurrently.")
    ]
    private static let jobResponses: [OpenAPIResponse] =
        [.json(200, "The job.", job), .problem(404, "The caller has no job with this ID.")]
        + recordProblems

    private static var newJob: OpenAPISchema {
        var options = grepOptionSchemas.filter { HTTPJobHandler.options.contains($0.key) }
        options["id"] = jobID
        options["pattern"] = OpenAPISchema.string
        let ttl = OpenAPISchema.integer(in: HTTPJobHandler.lifetimes)
        return .anyOf(
            .object(["action": .enumeration(["compact"])], optional: ["id": jobID]).closed,
            .object(["action": .enumeration(["delete"])], optional: options).closed,
            .object(["action": .enumeration(["expire"]), "ttl_ms": ttl], optional: options).closed)
    }

    private static var job: OpenAPISchema {
        let time = OpenAPISchema.string.with("format", .text("date-time"))
        let parts = OpenAPISchema.object([
            "total": .integer, "done": .integer, "waiting": .integer, "repeated": .integer,
        ])
        let worker = OpenAPISchema.object([
            "name": .string, "active": .boolean, "parts_done": .integer, "applied": .integer,
        ])
        let error = OpenAPISchema.object([
            "worker": .string, "code": .string, "count": .integer, "message": .string,
        ])
        return .object([
            "id": jobID, "kind": .enumeration(["delete", "expire", "import", "compact"]),
            "subject": .string,
            "owner": .string, "state": .enumeration(Job.State.allCases.map(\.rawValue)),
            "created": time, "updated": time, "applied": .integer, "skipped": .integer,
            "rejected": .integer, "expected": .integer.orNull, "parts": parts,
            "workers": .array(of: worker), "errors": .array(of: error),
            "unreadable_values": .integer, "untested_values": .integer,
            "unrecognized_values": .integer,
        ])
    }
}
