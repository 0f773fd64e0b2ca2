/// Reads one serialised value after another, and writes all or parts of it as JSON. Once its tables
/// have grown, a typical value needs no allocation (docs/design/documents.md).
///
/// The bytes that were read must stay valid as long as the value is used.
@safe package final class Transcoder {
    /// Back references may expand a value to this many bytes, plus `maxExpansion` times its size.
    private static let baseOutputLimit = 1 << 20
    private static let maxExpansion = 64

    private var graph = ValueGraph()
    private var writer = ValueGraphWriter()
    private var root: ValueGraph.ID = 0
    private var outputLimit = 0

    package init() {}

    /// Reads a value, as `Serializer.transcode` describes.
    package func read(_ bytes: UnsafeRawBufferPointer, after header: ArraySlice<UInt8>)
        throws(TranscodingError) -> Serializer
    {
        guard let layout = unsafe SerializedLayout(of: bytes) else { throw .malformed }
        let payload = unsafe UnsafeRawBufferPointer(rebasing: bytes[layout.start..<layout.end])
        outputLimit = Self.baseOutputLimit + Self.maxExpansion * payload.count
        unsafe graph.reset(for: payload)
        switch layout.format {
        case .messagePack: try unsafe read(payload, with: MessagePackReader.self)
        case .pickle: try unsafe read(payload, with: PickleReader.self)
        case .php where unsafe payload[0] == 0 && payload[1] == 0:
            try unsafe read(payload, with: IgbinaryReader.self)
        case .php: try unsafe read(payload, with: PHPReader.self)
        case .java: try unsafe read(payload, with: JavaReader.self)
        case .json: try unsafe read(payload, with: JSONPayloadReader.self)
        case .marshal:
            try unsafe read(payload, with: MarshalReader.self)
            // Format 7.0 of Rails is an array of value, expiry and version. The byte before it is
            // 1 if it is compressed, and otherwise 0.
            let entry = graph[root]
            if unsafe header == [1] || layout.start == 1 && bytes[0] == 0, entry.kind == .array,
                (1...3).contains(entry.count)
            {
                root = graph[slot: entry.start]
            }
        }
        return layout.format
    }

    /// Returns the value as JSON, which is valid until the next call.
    ///
    /// - Parameter paths: If given, parts that these paths cannot reach may be left out.
    package func write(_ paths: PathPrefixes? = nil, limit: Int) throws(TranscodingError)
        -> UnsafeRawBufferPointer
    {
        try unsafe writer.json(
            of: root, in: graph, reachedBy: paths, limit: min(limit, outputLimit))
    }

    /// The annotations of the JSON that was written last.
    package var annotations: JSONAnnotations { writer.annotations }

    /// Returns whether `write` would succeed for the whole value, and may call it to find out.
    package func fits(within limit: Int) -> Bool {
        if graph.isSmallTree, limit >= Self.baseOutputLimit { return true }
        return unsafe (try? write(limit: limit)) != nil
    }

    /// Returns whether a string or member name of the value passes a test, and appears in the JSON
    /// unchanged. Nothing is written. The time is bounded only if the value `fits`.
    package func containsString(where test: (UnsafeRawBufferPointer) -> Bool) -> Bool {
        unsafe (try? writer.containsString(under: root, in: graph, where: test)) == true
    }

    @inline(__always)
    private func read<Reader: ValueGraphReader & ~Copyable>(
        _ payload: UnsafeRawBufferPointer, with _: Reader.Type
    ) throws(TranscodingError) {
        var reader = unsafe Reader(payload)
        swap(&graph, &reader.graph)
        defer { swap(&graph, &reader.graph) }
        root = try reader.readDocument()
    }
}

/// A parser of one format.
protocol ValueGraphReader: ~Copyable {
    init(_ bytes: UnsafeRawBufferPointer)
    /// The graph that the reader fills. The caller lends it one that has been reset for the input.
    var graph: ValueGraph { get set }
    /// Adds the whole input to `graph`, and returns the root.
    mutating func readDocument() throws(TranscodingError) -> ValueGraph.ID
}
