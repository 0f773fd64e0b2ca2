import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore
import GrepvineTransport

extension HTTPRoute {
    /// The files of the web console (docs/design/front-ends.md). They hold no data and are the same
    /// for everybody, so they need no credentials. Only the page's script reads the query string.
    static let console: [HTTPRoute] = [
        consoleRoute("/", "redirectRoot") { _ in .redirect },
        consoleRoute("/ui", "redirectConsole") { _ in .redirect },
        consoleRoute("/ui/", "getConsole") { _ in .file("index.html") },
        consoleRoute("/ui/{file}", "getConsoleFile") {
            .file(String(decoding: $0.pathArgument, as: UTF8.self))
        },
    ]

    private static func consoleRoute(
        _ path: String, _ name: String, handler: @escaping @Sendable (HTTPCall) -> ConsoleHandler
    ) -> HTTPRoute {
        HTTPRoute(
            method: "GET", path: path, name: name, summary: "Get the web console",
            permission: .open, checksQuery: false, isInOpenAPI: false, responses: [],
            handler: { handler($0) })
    }
}

private enum ConsoleHandler: HTTPHandler {
    case redirect
    case file(String)

    /// The page may load only the console's files, and connect only to this node. Trusted Types
    /// without any policy make every DOM call that parses text as HTML or as a script throw.
    private static let policy = [
        "default-src 'none'", "script-src 'self'", "style-src 'self'", "img-src 'self'",
        "connect-src 'self'", "base-uri 'none'", "form-action 'none'", "frame-ancestors 'none'",
        "require-trusted-types-for 'script'", "trusted-types 'none'",
    ].joined(separator: "; ")

    private static let mediaTypes: [Substring: String] = [
        "html": "text/html; charset=utf-8", "css": "text/css; charset=utf-8",
        "js": "text/javascript; charset=utf-8", "svg": "image/svg+xml",
    ]

    func endBody(_ call: inout HTTPCall, _ output: inout IOBuffer) throws(HTTPProblem) {
        let files = call.node.configuration.webConsoleFiles
        guard !files.isEmpty else {
            throw .notFound("this node has no web console; grepvine serve and dev have one")
        }
        guard case .file(let name) = self else {
            // A relative address also works below a path of a reverse proxy.
            return call.respond(302, headers: [HTTPHeader("location", "ui/")], &output)
        }
        guard let bytes = files[name],
            let type = name.split(separator: ".").last.flatMap({ Self.mediaTypes[$0] })
        else { throw .notFound("the web console has no file \(name.prefix(64))") }
        let tag = "\"\(String(FastHash.hash(bytes.span.bytes, secret: 0), radix: 16))\""
        // A browser validates each file before use, so it notices an upgrade of the node.
        var headers = [HTTPHeader("etag", tag), HTTPHeader("cache-control", "no-cache")]
        if name == "index.html" {
            call.contentSecurityPolicy = Self.policy
            headers.append(HTTPHeader("referrer-policy", "no-referrer"))
            headers.append(HTTPHeader("cross-origin-opener-policy", "same-origin"))
        }
        let cached = call.request.header("if-none-match")?.split { $0 == "," || $0 == " " } ?? []
        guard !cached.contains(where: { $0 == "*" || $0 == tag || $0 == "W/" + tag }) else {
            return call.respond(304, headers: headers, &output)
        }
        call.respond(200, headers: [.contentType(type)] + headers, body: bytes, &output)
    }
}
