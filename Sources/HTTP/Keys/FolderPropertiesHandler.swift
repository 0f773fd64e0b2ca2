import GrepvineTransport

/// The handler of WebDAV's PROPFIND for a folder (RFC 4918 §9.1). sccache asks for the parent of a
/// key before it stores the key. Keys need no folders, so every folder exists.
struct FolderPropertiesHandler: HTTPHandler {
    static let contentType = "application/xml"

    func endBody(_ call: inout HTTPCall, _ output: inout IOBuffer) throws(HTTPProblem) {
        guard call.pathArgument.last == UInt8(ascii: "/"), call.request.header("depth") == "0"
        else {
            throw .badRequest("PROPFIND is supported only for a path that ends in /, with Depth: 0")
        }
        // The path consists of printable ASCII characters.
        let path = call.request.path.map {
            "&<>".contains($0) ? "&#\($0.utf8.first ?? 0);" : "\($0)"
        }
        let body = """
            <?xml version="1.0" encoding="utf-8"?>
            <D:multistatus xmlns:D="DAV:"><D:response><D:href>\(path.joined())</D:href>
            <D:propstat><D:prop><D:resourcetype><D:collection/></D:resourcetype>
            <D:getlastmodified>Thu, 01 Jan 1970 00:00:00 GMT</D:getlastmodified></D:prop>
            <D:status>HTTP/1.1 200 OK</D:status></D:propstat></D:response></D:multistatus>

            """
        call.respond(
            207, headers: [.contentType(Self.contentType)], body: Array(body.utf8), &output)
    }
}
