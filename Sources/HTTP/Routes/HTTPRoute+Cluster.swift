import GrepvineDistCore
import GrepvineEngine
import GrepvineJSON
import GrepvineNodeCore
import GrepvineQueries
import GrepvineReports
import GrepvineServices
import GrepvineTransport

extension HTTPRoute {
    /// The routes that return what a command prints with `--json`.
    static let cluster: [HTTPRoute] = [
        HTTPRoute(
            method: "GET", path: "/v1/status", name: "getStatus",
            summary: "Check the health of the cluster", permission: .operation(.statistics),
            responses: [
                .json(200, "The status, also of an unhealthy cluster.", statusSchema)
            ], handler: { _ in StatusHandler() }),
        HTTPRoute(
            method: "GET", path: "/v1/topology", name: "getTopology",
            summary: "Show the members, their shares of the data and the moves left",
            permission: .checkedByHandler,
            parameters: [
                .query(
                    "owners", .enumeration(["true", "false"]),
                    "Whether to list the owners of every partition and the moves.")
            ], responses: [.json(200, "The topology.", topologySchema)],
            handler: { (call) throws(HTTPProblem) in
                let owners = call.text("owners") ?? "false"
                guard let listsOwners = Bool(owners) else {
                    throw .badRequest("owners must be true or false")
                }
                return ReportHandler(request: .topologyReport(after: nil), listsOwners: listsOwners)
            }),
        HTTPRoute(
            method: "GET", path: "/v1/explain/{key}", name: "explainKey",
            summary: "Show the slot, partition, owners and routing of a key",
            permission: .checkedByHandler,
            parameters: [.path("key", .string, "The key. It may contain slashes.")],
            responses: [.json(200, "The placement of the key.", placementSchema)],
            handler: { ReportHandler(request: .explain(GrepvineKey($0.pathArgument))) }),
    ]

    private static func members(
        with further: [String: OpenAPISchema], optional: [String: OpenAPISchema] = [:]
    ) -> OpenAPISchema {
        let common: [String: OpenAPISchema] = [
            "name": .string, "state": .string, "address": .string,
        ]
        return .array(of: .object(common.merging(further) { $1 }, optional: optional))
    }

    private static let statusSchema = OpenAPISchema.object([
        "healthy": .boolean, "problems": .array(of: .string), "warnings": .array(of: .string),
        "hit_ratio": .number.orNull, "evicted_miss_ratio": .number.orNull,
        "indexed_ratio": .number.orNull,
        "members": members(
            with: ["problem": .string.orNull, "recovering": .integer],
            optional: [
                "activity": activitySchema, "memory_use": .object(), "stored_bytes": .integer,
                "original_bytes": .integer, "indexed_bytes": .integer, "recent_reads": .object(),
            ]),
    ])

    private static let activitySchema = OpenAPISchema.object([
        "uptime_milliseconds": .integer, "reads": .integer, "writes": .integer, "greps": .integer,
    ])

    private static let moveSchema = OpenAPISchema.object([
        "partition": .integer, "from": .integer.orNull, "to": .integer.orNull, "joint": .boolean,
    ])

    private static let topologySchema = OpenAPISchema.object(
        [
            "cluster": .string, "epoch": .integer, "replicas": .integer, "moving": .boolean,
            "remaining_moves": .integer, "remaining_bytes": .integer,
            "obstacles": .array(of: .string),
            "members": members(with: ["partitions": .integer, "target_partitions": .integer]),
            "waiting": .array(
                of: .object(["name": .string, "address": .string, "reason": .string])),
        ], optional: ["owners": .array(of: .array(of: .integer)), "moves": .array(of: moveSchema)])

    private static let placementSchema = OpenAPISchema.object([
        "key": .object(optional: ["text": .string, "bytes": .string]), "slot": .integer,
        "partition": .integer, "epoch": .integer, "route": .string,
        "owners": members(with: ["resp_port": .integer, "http_port": .integer]),
    ])
}

/// Returns the node's response to one request, which needs the same permission as over RPC.
private struct ReportHandler: HTTPHandler {
    let request: Request
    var listsOwners = false

    func endBody(_ call: inout HTTPCall, _ output: inout IOBuffer) throws(HTTPProblem) {
        guard let operation = request.operation else { preconditionFailure("\(request)") }
        try call.authorize(operation)
        call.submit(request)
    }

    func deliver(
        _ response: Response, _ number: UInt64, _ call: inout HTTPCall, _ output: inout IOBuffer
    ) throws(HTTPProblem) {
        var response = response
        call.node.useClientAddresses(in: &response)
        switch response {
        case .topologyReport(let report):
            call.respond(json: TopologyFormatter(report).json(listsOwners: listsOwners), &output)
        case .explanation(let placement):
            call.respond(json: JSONWriter.line(encoding: placement), &output)
        default: throw HTTPProblem(unexpected: response)
        }
    }
}

/// Collects the reports of all members.
private struct StatusHandler: HTTPHandler {
    private var list: MemberList?
    private var members: [ClusterHealth.MemberHealth] = []
    /// The position in `members` for each unanswered query.
    private var waiting: [UInt64: Int] = [:]

    func endBody(_ call: inout HTTPCall, _ output: inout IOBuffer) {
        call.submit(.members)
    }

    mutating func deliver(
        _ response: Response, _ number: UInt64, _ call: inout HTTPCall, _ output: inout IOBuffer
    ) throws(HTTPProblem) {
        var response = response
        call.node.useClientAddresses(in: &response)
        switch (response, waiting.removeValue(forKey: number)) {
        case (.members(let statuses), nil):
            guard let topology = call.node.topology else {
                let reason = call.node.notReadyReason ?? "the node is not ready"
                return call.respond(json: ClusterHealth(problems: [reason]).json, &output)
            }
            try query(MemberList(topology, statuses), &call)
        case (.health(let health), let index?): members[index].health = health
        case (.repair(let repair), let index?): members[index].repair = repair
        case (.settings(let settings), let index?): members[index].settings = settings
        case (.failure(let failure), let index?): members[index].failure = failure.message
        default: throw HTTPProblem(unexpected: response)
        }
        guard waiting.isEmpty, let list else { return }
        call.respond(json: ClusterHealth(list, members).json, &output)
    }

    private mutating func query(_ list: MemberList, _ call: inout HTTPCall) throws(HTTPProblem) {
        self.list = list
        members = list.members.map(ClusterHealth.MemberHealth.init)
        let mayReadSettings = call.caller.permissions.denial(of: Operation(.configGet)) == nil
        for (index, member) in members.enumerated() where member.isWorthAsking {
            for report in StatusQueries.Report.allCases where report != .settings || mayReadSettings
            {
                let id = call.nextRequestID()
                do {
                    try call.node.ask(member.member.id, for: report, id)
                } catch {
                    throw HTTPProblem(error)
                }
                waiting[id.number] = index
            }
        }
    }
}

extension HTTPCall {
    fileprivate mutating func respond(json: String, _ output: inout IOBuffer) {
        respond(200, headers: [.contentType("application/json")], body: Array(json.utf8), &output)
    }
}
