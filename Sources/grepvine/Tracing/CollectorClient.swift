import CCurl
import CZlib
import GrepvineDistCore
import GrepvineTools

/// A blocking HTTP client for the endpoint of an OTLP collector.
final class CollectorClient: @unchecked Sendable {
    // Sendable: one thread posts, and libcurl lets any thread cancel.
    private let handle: OpaquePointer
    private let usesGzip: Bool
    /// The words of the header values that are long enough to be credentials.
    private let secrets: [String]

    /// Loads libcurl. Nothing is sent before the first request.
    init(_ settings: TraceExportSettings) throws(CommandError) {
        if let reason = grepvine_curl_load() {
            throw CommandError(
                "the export of traces needs libcurl 7.68 or later (Debian: libcurl4):"
                    + " \(String(cString: reason))")
        }
        guard
            let handle = grepvine_curl_create(
                settings.url, settings.caFile, Int(settings.timeout.wholeMilliseconds),
                !settings.isLoopback)
        else { throw CommandError("libcurl does not support the settings for the trace endpoint") }
        self.handle = handle
        usesGzip = settings.usesGzip
        secrets = settings.headers.flatMap { $0.value.split(separator: " ") }
            .filter { $0.count >= 8 }.map(String.init)
        var lines = settings.headers.map { "\($0.name): \($0.value)" }
        lines.append("Content-Type: application/json")
        if usesGzip { lines.append("Content-Encoding: gzip") }
        if !settings.headers.contains(where: { $0.name.lowercased() == "user-agent" }) {
            lines.append("User-Agent: grepvine/\(ServerVersion.version)")
        }
        try require(
            lines.allSatisfy { grepvine_curl_add_header(handle, $0) },
            "libcurl cannot store the headers for the trace endpoint")
    }

    deinit { grepvine_curl_destroy(handle) }

    /// Posts a JSON request, and blocks for at most the timeout.
    func post(_ json: UnsafeRawBufferPointer) -> ExportResult {
        let response =
            usesGzip
            ? Self.gzip(json).withUnsafeBytes {
                grepvine_curl_post(handle, $0.baseAddress, $0.count)
            }
            : grepvine_curl_post(handle, json.baseAddress, json.count)
        guard response.status != 0 else {
            return ExportResult(curlError: String(cString: response.error))
        }
        return ExportResult(
            status: response.status, retryAfter: .seconds(response.retry_after),
            body: Array(UnsafeBufferPointer(start: response.body, count: response.body_size)),
            secrets: secrets)
    }

    /// Makes the current request and all later ones fail at once.
    func cancel() { grepvine_curl_cancel(handle) }

    private static func gzip(_ input: UnsafeRawBufferPointer) -> [UInt8] {
        var stream = z_stream()
        // zlib requires a fixed address for the stream, and does not change the input.
        return withUnsafeMutablePointer(to: &stream) { stream in
            let code = deflateInit2_(
                stream, Z_BEST_SPEED, Z_DEFLATED, 16 + 15, 8, Z_DEFAULT_STRATEGY, ZLIB_VERSION,
                Int32(MemoryLayout<z_stream>.size))
            precondition(code == Z_OK, "deflateInit2: \(code)")
            defer { deflateEnd(stream) }
            let bound = Int(deflateBound(stream, UInt(input.count)))
            return [UInt8](unsafeUninitializedCapacity: bound) { output, count in
                stream.pointee.next_in = UnsafeMutablePointer(
                    mutating: input.baseAddress?.assumingMemoryBound(to: UInt8.self))
                stream.pointee.avail_in = UInt32(input.count)
                stream.pointee.next_out = output.baseAddress
                stream.pointee.avail_out = UInt32(bound)
                let code = deflate(stream, Z_FINISH)
                precondition(code == Z_STREAM_END, "deflate: \(code)")
                count = Int(stream.pointee.total_out)
            }
        }
    }
}
