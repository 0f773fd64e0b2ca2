import GrepvineDistCore
import GrepvineEngine
import GrepvineJSON
import GrepvineReports
import GrepvineTransport

/// Serves one request under `/v1/jobs`.
struct HTTPJobHandler: HTTPHandler {
    enum Action { case list, create, show, cancel }

    let action: Action

    /// The grep options that select documents. The others shape or limit a reply.
    static let options = GrepOption.table.filter { ![.extent, .output].contains($0.role) }.map(
        \.name)
    /// The valid values of `ttl_ms`.
    static let lifetimes = 1...Int(GrepJob.lifetimes.upperBound.wholeMilliseconds)

    func endBody(_ call: inout HTTPCall, _ output: inout IOBuffer) throws(HTTPProblem) {
        let id = String(decoding: call.pathArgument, as: UTF8.self)
        let request: JobRequest =
            switch action {
            case .list: .list
            case .create: try Self.creation(GrepRequestBuilder.members(call.request, call.body))
            case .show: .show(id)
            case .cancel: .cancel(id)
            }
        let requestID = call.nextRequestID()
        call.node.submit(request, by: call.caller, requestID)
    }

    func deliver(
        _ response: Response, _ number: UInt64, _ call: inout HTTPCall, _ output: inout IOBuffer
    ) throws(HTTPProblem) {
        guard case .job(let report) = response else { throw HTTPProblem(unexpected: response) }
        guard action != .list, let job = report.jobs.first else {
            return call.respond(200, &output) { json in
                json.objects("jobs", of: report.jobs) { $1.writeMembers(to: &$0, at: report.time) }
            }
        }
        let headers = report.isNew ? [HTTPHeader("location", "/v1/jobs/\(job.id)")] : []
        call.respond(report.isNew ? 201 : 200, headers: headers, &output) {
            job.writeMembers(to: &$0, at: report.time)
        }
    }

    private static func creation(_ members: [JSONValue.Member]) throws(HTTPProblem) -> JobRequest {
        let own = ["action", "ttl_ms", "id"]
        let known = own + ["pattern"] + options
        if let other = members.first(where: { !known.contains($0.name) }) {
            throw .badRequest(
                "unknown member '\(other.name.prefix(64))'; valid members are "
                    + known.joined(separator: ", "))
        }
        func value(_ name: String) -> JSONValue? { members.first { $0.name == name }?.value }
        let id = value("id")?.string
        guard id != nil || value("id") == nil else { throw .badRequest("id must be a string") }
        if value("action") == .text("compact") {
            guard members.allSatisfy({ ["action", "id"].contains($0.name) }) else {
                throw .badRequest("a compaction covers all keys, and takes only action and id")
            }
            return .create(.compact([]), id: id)
        }
        let action = try action(value("action"), ttl: value("ttl_ms"))
        do throws(GrepOptionError) {
            let query = try GrepRequestBuilder(members.filter { !own.contains($0.name) }).query
            return .create(.grep(GrepJob(query, action)), id: id)
        } catch {
            throw .badRequest(error.message)
        }
    }

    private static func action(_ name: JSONValue?, ttl: JSONValue?) throws(HTTPProblem)
        -> GrepJob.Action
    {
        if name == .text("delete"), ttl == nil { return .delete }
        guard name == .text("expire"), case .number(let number) = ttl,
            let milliseconds = Int(exactly: number), lifetimes.contains(milliseconds)
        else {
            throw .badRequest(
                "action must be delete, compact, or expire with a ttl_ms from 1 to"
                    + " \(lifetimes.upperBound)")
        }
        return .expire(.milliseconds(milliseconds))
    }
}
