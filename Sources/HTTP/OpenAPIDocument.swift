import GrepvineDistCore
import GrepvineEngine
import GrepvineJSON
import GrepvineTransport

extension HTTPRoute {
    static let description = [
        HTTPRoute(
            method: "GET", path: "/v1/openapi.json", name: "getOpenAPI",
            summary: "Get this description", permission: .checkedByHandler,
            responses: [.json(200, "An OpenAPI 3.1 document.", .object(["openapi": .string]))],
            handler: { _ in OpenAPIDocument() })
    ]
}

/// The OpenAPI 3.1 description of the route table. Any authenticated caller may read it.
struct OpenAPIDocument: HTTPHandler {
    /// The methods that OpenAPI 3.1 can describe, which excludes those of WebDAV.
    static let methods = ["GET", "HEAD", "PUT", "POST", "DELETE", "PATCH", "OPTIONS"]

    private static let forOpenNode = text(allowsAnonymous: true)
    private static let forClosedNode = text(allowsAnonymous: false)

    func endBody(_ call: inout HTTPCall, _ output: inout IOBuffer) {
        let body = call.node.allowsAnonymousClients ? Self.forOpenNode : Self.forClosedNode
        call.respond(200, headers: [.contentType("application/json")], body: body, &output)
    }

    private static func text(allowsAnonymous: Bool) -> [UInt8] {
        var paths: [String: [String: JSONValue]] = [:]
        for route in HTTPRoute.table where route.isInOpenAPI && methods.contains(route.method) {
            paths[route.path, default: [:]][route.method.lowercased()] = route.operation(
                isHead: false)
            if route.method == "GET" { paths[route.path]?["head"] = route.operation(isHead: true) }
        }
        let schemes = ["bearer", "basic"]
        let security =
            schemes.map { object([$0: .array([])]) } + (allowsAnonymous ? [object([:])] : [])
        let definitions = schemes.map {
            JSONValue.Member($0, object(["type": .text("http"), "scheme": .text($0)]))
        }
        let document = object([
            "openapi": .text("3.1.0"),
            "info": object(["title": .text("Grepvine"), "version": .text(ServerVersion.version)]),
            "security": .array(security),
            "paths": .sortedObject(paths.mapValues(JSONValue.sortedObject)),
            "components": object([
                "schemas": object(["Problem": problem.json]),
                "securitySchemes": .object(definitions),
            ]),
        ])
        return Array((JSONWriter.text { $0.value(json: document) } + "\n").utf8)
    }

    private static let problem = OpenAPISchema.object([
        "type": .string, "title": .string, "status": .integer, "code": .string, "detail": .string,
        "request_id": .string,
    ])
}

extension HTTPRoute {
    fileprivate func operation(isHead: Bool) -> JSONValue {
        var statuses: [String: JSONValue] = [:]
        for response in commonResponses + responses {
            statuses["\(response.status)"] = response.json(isHead: isHead)
        }
        let isOpen = if case .open = permission { true } else { false }
        let body = mediaTypes(requestBody).map {
            object(["required": .bool(isBodyRequired), "content": $0])
        }
        return object([
            "operationId": .text(isHead ? name + "Head" : name), "summary": .text(summary),
            "security": isOpen ? .array([]) : nil, "parameters": .array(parameters.map(\.json)),
            "requestBody": body, "responses": .sortedObject(statuses),
        ])
    }

    /// The problems that the session, authorisation or the state of the cluster can cause.
    private var commonResponses: [OpenAPIResponse] {
        let retry = ["Retry-After": "The seconds to wait before the request is repeated."]
        var all: [OpenAPIResponse] = [
            .problem(400, "The request is malformed or has an invalid argument."),
            .problem(408, "The request arrived too slowly."),
            .problem(413, "The body, a key or a value is too large."),
            .problem(431, "The request line and the headers are too large."),
        ]
        if path.contains("{") { all.append(.problem(404, "Nothing has this path.")) }
        if case .open = permission { return all }
        all += [
            .problem(401, "The credentials are missing or invalid."),
            .problem(403, "The caller lacks a permission."),
            .problem(429, "The caller has reached a limit.", headers: retry),
            .problem(503, "The cluster cannot serve the request now.", headers: retry),
        ]
        if !changesData {
            all.append(.problem(504, "The replicas did not reply in time."))
        } else if name != "ingest" {
            all.append(.problem(504, "The request may have been applied."))
        }
        if case .none = body { return all }
        return all + [.problem(415, "The content type or encoding is not supported.")]
    }
}

extension OpenAPIParameter {
    fileprivate var json: JSONValue {
        object([
            "name": .text(name), "in": .text(location.rawValue), "description": .text(description),
            "required": .bool(isRequired), "schema": schema.json,
        ])
    }
}

extension OpenAPIResponse {
    fileprivate func json(isHead: Bool) -> JSONValue {
        let headers = headers.merging(["X-Request-Id": "The ID of the request."]) { $1 }.mapValues {
            object(["description": .text($0), "schema": OpenAPISchema.string.json])
        }
        return object([
            "description": .text(description), "headers": .sortedObject(headers),
            "content": isHead ? nil : mediaTypes(content),
        ])
    }
}

/// Returns an object with the members that are not nil, in order.
private func object(_ members: KeyValuePairs<String, JSONValue?>) -> JSONValue {
    .object(members.compactMap { name, value in value.map { JSONValue.Member(name, $0) } })
}

private func mediaTypes(_ schemas: [String: OpenAPISchema]) -> JSONValue? {
    schemas.isEmpty ? nil : .sortedObject(schemas.mapValues { object(["schema": $0.json]) })
}
