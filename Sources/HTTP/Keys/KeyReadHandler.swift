import GrepvineDataTypes
import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore
import GrepvineSearch
import GrepvineTransport

/// The handler of GET and HEAD for one key.
struct KeyReadHandler: HTTPHandler {
    private let request: KeyRequest
    private var lines: LineRange?
    private var path: JSONQuery?
    private var level = GrepvineConsistency.quorum
    /// The state of a read with `decode`.
    private var decoding: DecodedRead?
    /// The read whose path a worker thread is evaluating.
    private var pathRead: PathRead?

    static let linesHeader = "grepvine-lines"

    init(_ call: HTTPCall) throws(HTTPProblem) {
        request = try KeyRequest(call)
        if try call.flag("decode") == true { decoding = DecodedRead(request.key) }
        guard let text = call.text("lines") else { return }
        guard let range = LineRange(text) else {
            throw .badRequest("lines must be a range such as 10-20, 10- or 10; the first line is 1")
        }
        lines = range
    }

    mutating func start(_ call: inout HTTPCall, _ output: inout IOBuffer) throws(HTTPProblem) {
        try call.authorize(Operation(.get, keys: [(request.key.bytes, .read)]))
        guard let text = call.text("path") else { return }
        guard lines == nil else { throw .badRequest("path and lines exclude one another") }
        do { path = try JSONQuery(text) } catch {
            throw HTTPProblem(400, "bad-pattern", error.description)
        }
    }

    mutating func endBody(_ call: inout HTTPCall, _ output: inout IOBuffer) throws(HTTPProblem) {
        let key = request.key
        level = request.session.level(
            forReading: key, requested: request.level ?? call.node.configuration.readConsistency)
        let needsValue = !call.request.isHead || lines != nil || path != nil || decoding != nil
        call.submit(
            .get(
                key, level, atLeast: request.session.version(of: key),
                mode: needsValue ? .value : .header))
    }

    mutating func deliver(
        _ response: Response, _ number: UInt64, _ call: inout HTTPCall, _ output: inout IOBuffer
    ) throws(HTTPProblem) {
        if let read = pathRead {
            return try send(read.selection(from: response), read.headers, &call, &output)
        }
        guard decoding == nil || call.reservePages(after: response) else { return }
        let step: DecodedRead.Step?
        do throws(GrepvineError) { step = try decoding?.receive(response) } catch {
            throw HTTPProblem(error)
        }
        switch step {
        case nil:
            guard case .entry(let entry) = response else { throw HTTPProblem(unexpected: response) }
            try respond(with: entry, &call, &output)
        case .send(let next): call.submit(next)
        case .decode(let entry): call.decode(entry)
        case .finish(let entry): try respond(with: entry, &call, &output)
        }
    }

    private mutating func respond(
        with entry: StoredEntry?, _ call: inout HTTPCall, _ output: inout IOBuffer
    ) throws(HTTPProblem) {
        // A cache may keep the response, but must validate it before each use.
        var headers = [HTTPHeader("cache-control", "private, no-cache")]
        let node = call.node
        let isWeakRead = (level == .one || level == .localQuorum) && request.owners(node).count > 1
        if entry?.mayBeStale ?? isWeakRead {
            headers.append(HTTPHeader(KeyRequest.staleHeader, "true"))
        }
        let missing = request.missingReplicas(node)
        guard let entry else { throw request.notFound(headers + missing) }
        headers.append(.entityTag(entry.version))
        if let expiry = entry.expiry { headers.append(.timeToLive(expiry - node.now.wall)) }
        guard !entry.contentType.isCollection || decoding != nil else {
            let size = StoredValue(entry.value, entry.contentType).totalSize
            throw HTTPProblem(
                409, "wrong-type",
                "the key holds a \(entry.contentType.redisName); use decode or the Redis protocol",
                headers: headers + [HTTPHeader("grepvine-size", "\(size)")])
        }
        headers += missing
        let required = VersionPrecondition(required: request.precondition.required)
        guard required.holds(for: entry.version, hasValue: true) else {
            throw request.preconditionFailed(
                "the key has the version \(entry.version), which If-Match does not list", headers)
        }
        guard request.precondition.holds(for: entry.version, hasValue: true) else {
            return call.respond(304, headers: headers, &output)
        }
        guard let path else { return try send(entry, headers, &call, &output) }
        let read = PathRead(path: path, entry: entry, headers: headers)
        guard !read.isQuick else {
            return try send(read.selection(from: read.evaluate()), headers, &call, &output)
        }
        pathRead = read
        call.runOnWorker(holding: entry.value.count) { read.evaluate() }
    }

    /// Responds with the requested lines of the value, or with a byte range of those.
    private func send(
        _ entry: StoredEntry, _ headers: [HTTPHeader], _ call: inout HTTPCall,
        _ output: inout IOBuffer
    ) throws(HTTPProblem) {
        var headers = headers
        var body = entry.value[...]
        var type = entry.contentType
        if type.isCollection { type = .bytes }
        if let encodings = decoding?.encodings, !encodings.isEmpty {
            if path == nil { type = .bytes }
            headers.append(HTTPHeader("grepvine-encodings", encodings.description))
            if encodings.isUnreadable { headers.append(HTTPHeader("grepvine-unreadable", "true")) }
        }
        if let (total, found) = lines?.locate(in: entry.value) {
            let numbers = found.map { "\($0.numbers.lowerBound)-\($0.numbers.upperBound)" } ?? "*"
            headers.append(HTTPHeader(Self.linesHeader, "\(numbers)/\(total)"))
            guard let found else { throw Self.outOfRange(total.counted("line"), headers) }
            body = body[found.offsets]
            // Some lines of a JSON document are not JSON.
            if type == .json { type = .text }
        }
        var status = 200
        if let range = byteRange(of: call.request, entry.version) {
            let offsets = range.offsets(in: body.count)
            let numbers = offsets.map { "\($0.lowerBound)-\($0.upperBound - 1)" } ?? "*"
            headers.append(HTTPHeader("content-range", "bytes \(numbers)/\(body.count)"))
            guard let offsets else { throw Self.outOfRange(body.count.counted("byte"), headers) }
            status = 206
            body = body.dropFirst(offsets.lowerBound).prefix(offsets.count)
        }
        headers += [.contentType(type.mediaType), HTTPHeader("accept-ranges", "bytes")]
        if let length = entry.omittedLength {
            return call.respondToHead(headers: headers, length: length, &output)
        }
        body.withUnsafeBytes { call.respond(status, headers: headers, body: $0, &output) }
    }

    /// Returns the range to serve; nil for HEAD, and if `If-Range` names another version.
    private func byteRange(of request: HTTPRequest, _ version: GrepvineVersion) -> ByteRange? {
        let tag = EntityTags.tag(of: version)
        guard !request.isHead, request.header("if-range") ?? tag == tag else { return nil }
        return request.header("range").flatMap(ByteRange.init)
    }

    private static func outOfRange(_ size: String, _ headers: [HTTPHeader]) -> HTTPProblem {
        HTTPProblem(
            416, "range-not-satisfiable", "the range selects nothing of the value's \(size)",
            headers: headers)
    }
}
