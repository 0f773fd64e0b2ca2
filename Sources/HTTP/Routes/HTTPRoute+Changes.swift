import GrepvineDistCore

extension HTTPRoute {
    static let changes = [
        HTTPRoute(
            method: "GET", path: "/v1/changes", name: "getChanges",
            summary: "Stream the changes of keys", permission: .operation(Operation(.grep)),
            parameters: [
                .query("prefix", .string, "Selects the keys that begin with these bytes."),
                .query("cursor", .string, "The cursor of a checkpoint, after which to resume."),
                .query("existing", .flag, "Whether the existing keys precede the changes."),
                .query("values", .flag, "Whether a change has the new value."),
                .query("expiries", .flag, "Whether the expiry of a value is a change."),
                .query("follow", .flag, "False to end the response when the feed has caught up."),
                .query(
                    "limit", .integer(in: HTTPChangesHandler.limits),
                    "The maximum number of changes in the response."),
            ],
            responses: [
                OpenAPIResponse(
                    200,
                    "JSON records of the types change, flush, gap, end_of_existing, checkpoint and"
                        + " error. The response ends only with follow=false or a limit.",
                    content: [HTTPGrepHandler.contentType: .any])
            ],
            handler: { call throws(HTTPProblem) in try HTTPChangesHandler(call) })
    ]
}
