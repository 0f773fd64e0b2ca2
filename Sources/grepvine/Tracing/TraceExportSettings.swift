import GrepvineDistCore
import GrepvineHTTP
import GrepvineServer
import GrepvineTools
import GrepvineTransport

/// The validated settings for the export of spans. Its errors never quote a URL or a header's
/// value, which may hold a credential.
struct TraceExportSettings: Sendable {
    typealias Pair = (name: String, value: String)

    /// The headers that describe the request's body and framing.
    private static let reservedHeaders = [
        "content-type", "content-length", "content-encoding", "transfer-encoding", "expect",
    ]

    /// The upper end of the range of `--trace-timeout`.
    static let maxTimeoutSeconds = 300

    let url: String
    /// Whether the endpoint is on this machine, so that no proxy is used.
    let isLoopback: Bool
    let headers: [Pair]
    let caFile: String?
    let timeout: Duration
    let usesGzip: Bool
    /// The resource attributes that all nodes of the process share.
    let resource: [String: String]

    /// Returns nil if no endpoint is set.
    init?(_ values: ResolvedSettings, _ console: Console) throws(CommandError) {
        guard let endpoint = values[.traceEndpoint], !endpoint.isEmpty else {
            return nil
        }
        (url, isLoopback) = try Self.parse(endpoint, source: values.source(of: .traceEndpoint))
        headers = try Self.headers(values, console)
        caFile = values[.traceCA]
        timeout = values[.traceTimeout]
        usesGzip = values[.traceCompression] == .gzip
        var resource = ["service.version": ServerVersion.version, "host.name": console.hostName]
        for (name, value) in try Self.pairs(.traceAttributes, values) { resource[name] = value }
        if resource["service.name"] == nil || values.origin(of: .traceService) != .defaultValue {
            resource["service.name"] = values[.traceService]
        }
        self.resource = resource
        try Self.checkAuthority(values, console)
    }

    /// Throws if the value of one setting is unusable, whatever the others are.
    static func check(_ setting: Setting, in values: ResolvedSettings, _ console: Console)
        throws(CommandError)
    {
        if setting == .traceEndpoint {
            _ = try parse(values[.traceEndpoint] ?? "", source: values.source(of: setting))
        } else if setting == .traceAttributes {
            _ = try pairs(.traceAttributes, values)
        } else if setting == .traceHeaders {
            _ = try listedHeaders(values)
        } else if setting == .traceCA {
            try checkAuthority(values, console)
        }
    }

    private static func checkAuthority(_ values: ResolvedSettings, _ console: Console)
        throws(CommandError)
    {
        guard let caFile = values[.traceCA] else { return }
        let url = (values[.traceEndpoint] ?? "").lowercased()
        let source = values.source(of: .traceCA)
        try require(
            url.hasPrefix("https:"), "\(source): a certificate authority needs an https endpoint")
        do { _ = try TLSContext(GrepvineTLSConfiguration(caFile: caFile)) } catch {
            throw CommandError("\(source): \(error)")
        }
        // libcurl opens this file itself.
        let mark = ByteOrderMark(startOf: try console.readFile(RawArgument(caFile), 16 << 20))
        if let mark, mark != .utf8 {
            throw CommandError("\(source): \(caFile) is in \(mark.rawValue); save it as UTF-8")
        }
    }

    private static func parse(_ endpoint: String, source: String) throws(CommandError)
        -> (url: String, isLoopback: Bool)
    {
        try require(
            !endpoint.contains(where: { "@?#".contains($0) }),
            "\(source): the URL must not have a user, a query or a fragment; pass credentials"
                + " with --trace-headers-file")
        let scheme = ["http://", "https://"].first(where: endpoint.lowercased().hasPrefix)
        let rest = endpoint.dropFirst(scheme?.count ?? 0)
        let authority = rest.prefix { $0 != "/" }
        guard let scheme, endpoint.utf8.allSatisfy({ (0x21...0x7e).contains($0) }),
            authority.first == "[" || authority.count(where: { $0 == ":" }) <= 1,
            let address = AddressFormat.parse(String(authority), port: 80)
        else {
            throw CommandError(
                "\(source): invalid URL; expected http://HOST[:PORT][/PATH] or the same with https")
        }
        let path = rest.dropFirst(authority.count)
        return (scheme + authority + (path.count > 1 ? path : "/v1/traces"), address.isLoopback)
    }

    /// Returns the headers of the setting, followed by those of the file, which replace them.
    private static func headers(_ values: ResolvedSettings, _ console: Console)
        throws(CommandError) -> [Pair]
    {
        var headers = try listedHeaders(values)
        guard let path = values[.traceHeadersFile] else { return headers }
        let text = try console.readText(path, limit: Console.maxSettingsFileSize)
        for (index, bytes) in TextDecoder.lines(of: text).enumerated() {
            let line = String(decoding: bytes, as: UTF8.self).trimmed
            if line.isEmpty || line.first == "#" { continue }
            let source = "\(path): line \(index + 1)"
            let parts = line.split(separator: ":", maxSplits: 1, omittingEmptySubsequences: false)
            try require(parts.count == 2, "\(source): expected NAME: VALUE")
            let header = (name: parts[0].trimmed, value: parts[1].trimmed)
            try check(header, source: source)
            headers.removeAll { $0.name.lowercased() == header.name.lowercased() }
            headers.append(header)
        }
        return headers
    }

    private static func listedHeaders(_ values: ResolvedSettings) throws(CommandError) -> [Pair] {
        let headers = try pairs(.traceHeaders, values)
        for (index, header) in headers.enumerated() {
            try check(header, source: "\(values.source(of: .traceHeaders)): item \(index + 1)")
        }
        return headers
    }

    private static func check(_ header: Pair, source: String) throws(CommandError) {
        guard header.name.utf8.allSatisfy(\.isHTTPToken), !header.name.isEmpty else {
            throw CommandError("\(source): the name is not a valid HTTP header name")
        }
        try require(
            !reservedHeaders.contains(header.name.lowercased()),
            "\(source): the header \(header.name) cannot be set")
        guard !header.value.trimmed.isEmpty,
            header.value.utf8.allSatisfy({ $0 >= 0x20 && $0 != 0x7f })
        else { throw CommandError("\(source): the value is empty or has a control character") }
    }

    /// Parses a setting in OpenTelemetry's format: `name=value` pairs, separated by commas, with
    /// percent-encoded values.
    private static func pairs(_ flag: Flag<String?>, _ values: ResolvedSettings)
        throws(CommandError)
        -> [Pair]
    {
        var pairs: [Pair] = []
        for item in (values[flag] ?? "").split(separator: ",") {
            let parts = item.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
            guard parts.count == 2, !parts[0].trimmed.isEmpty,
                let bytes = percentDecoded(parts[1].trimmed[...].utf8),
                let value = String(validating: bytes, as: UTF8.self)
            else {
                throw CommandError(
                    "\(values.source(of: flag)): item \(pairs.count + 1): expected NAME=VALUE, with"
                        + " %2C for a comma and %25 for a percent sign in the value")
            }
            pairs.append((parts[0].trimmed, value))
        }
        return pairs
    }
}
