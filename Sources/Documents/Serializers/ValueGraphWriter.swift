import GrepvineDistCore
import GrepvineJSON

/// Writes a value graph as JSON. A shared value is repeated, unless it leads to a cycle. It is then
/// written at its home (see `CycleFinder`), and is `"[Circular]"` elsewhere, because `null` would
/// satisfy a test for a missing owner or parent.
struct ValueGraphWriter: ~Copyable {
    private typealias ID = ValueGraph.ID

    private var output = ScratchArray<UInt8>()
    private var limit = 0
    /// The work that the output does not reflect, which counts against the limit too.
    private var work = 0
    private(set) var annotations = JSONAnnotations()
    private var cycles = CycleFinder()
    /// The root, until `cycles` has examined its graph.
    private var unexaminedRoot: ID?
    /// The offset and the target of each `"[Circular]"`, and the places of the possible targets.
    private var cuts: [(offset: Int, target: ID)] = []
    private var places: [ID: Range<Int>] = [:]
    /// Whether a key is being written, whose JSON becomes a string.
    private var isInKey = false
    /// The values that `containsString` has yet to visit, and whether it has met each.
    private var pending = ScratchArray<ID>()
    private var isVisited = ScratchArray<Bool>()

    /// Returns the JSON, which is valid until the next call. See `Transcoder.write`.
    mutating func json(
        of root: ValueGraph.ID, in graph: borrowing ValueGraph, reachedBy paths: PathPrefixes?,
        limit: Int
    ) throws(TranscodingError) -> UnsafeRawBufferPointer {
        let root = try graph.resolved(root)
        self.limit = limit
        unexaminedRoot = root
        cycles.reset()
        restart()
        if let paths, (try? writePart(root, graph, paths, paths.initials, depth: 0)) == true {
            return unsafe UnsafeRawBufferPointer(output.elements)
        }
        restart()
        try examineCycles(graph)
        try write(root, at: CycleFinder.rootSlot, graph, depth: 0)
        for cut in cuts {
            annotations.references.append(.init(offset: cut.offset, target: places[cut.target]))
        }
        return unsafe UnsafeRawBufferPointer(output.elements)
    }

    private mutating func restart() {
        output.truncate(to: 0)
        work = 0
        isInKey = false
        if !annotations.isEmpty { annotations = JSONAnnotations() }
        if !cuts.isEmpty || !places.isEmpty {
            cuts = []
            places = [:]
        }
    }

    private mutating func examineCycles(_ graph: borrowing ValueGraph) throws(TranscodingError) {
        if let root = unexaminedRoot.take() { try cycles.search(graph, from: root) }
    }

    /// Writes what some paths need of a value. They follow references like any other item. Returns
    /// false if they need a whole value that leads to a cycle, which depends on its place.
    private mutating func writePart(
        _ id: ID, _ graph: borrowing ValueGraph, _ paths: PathPrefixes, _ states: UInt64, depth: Int
    ) throws(TranscodingError) -> Bool {
        let id = try graph.resolved(id)
        let value = graph[id]
        guard value.isContainer, states & paths.finals == 0 else {
            if value.isContainer { try examineCycles(graph) }
            guard !value.isContainer || cycles.home(of: id) == nil else { return false }
            try write(id, at: CycleFinder.rootSlot, graph, depth: depth)
            return true
        }
        let isMap = value.kind == .map
        let start = output.count
        let keyLengths = paths.keyLengths(after: states)
        output.append(ascii: isMap ? "{" : "[")
        for slot in stride(from: value.start, to: value.range.upperBound, by: isMap ? 2 : 1) {
            let next: UInt64
            if isMap {
                let key = graph[graph[slot: slot]]
                if key.isText, keyLengths &>> UInt64(truncatingIfNeeded: key.count) & 1 == 0 {
                    continue
                }
                next = unsafe paths.states(
                    after: states, key: key.isText ? graph.bytes(of: key) : nil)
                if next == 0 { continue }
                if output.count > start + 1 { output.append(ascii: ",") }
                guard key.kind != .alias, !key.isContainer else { return false }
                try writeKey(at: slot, graph, depth: depth + 1)
            } else {
                next = paths.states(after: states, index: slot - value.start)
                if slot > value.start { output.append(ascii: ",") }
            }
            if next == 0 {
                // The later elements keep their indexes.
                output.append(ascii: "0")
            } else if try !writePart(
                graph[slot: isMap ? slot + 1 : slot], graph, paths, next, depth: depth + 1)
            {
                return false
            }
        }
        output.append(ascii: isMap ? "}" : "]")
        work += value.count
        guard max(output.count, work) <= limit else { throw .oversized }
        return true
    }

    private mutating func write(_ id: ID, at slot: Int, _ graph: borrowing ValueGraph, depth: Int)
        throws(TranscodingError)
    {
        guard depth <= ValueGraph.maxDepth else { throw .oversized }
        let id = try graph.resolved(id)
        let value = graph[id]
        switch value.kind {
        case .null: output.append(text: "null")
        case .bool: output.append(text: value.start == 1 ? "true" : "false")
        case .integer: output.append(decimal: value.start)
        case .double: write(Double(bitPattern: UInt64(truncatingIfNeeded: value.start)))
        case .number: unsafe output.append(raw: graph.bytes(of: value))
        case .positive, .negative:
            work += value.count * value.count / 64
            if value.kind == .negative { output.append(ascii: "-") }
            unsafe output.append(decimalOf: graph.bytes(of: value))
        case .string, .name: try unsafe writeString(graph.bytes(of: value))
        case .opaque:
            if !isInKey { annotations.opaque.append(output.count) }
            try unsafe writeString(graph.bytes(of: value))
        case .binary: unsafe writeBinary(graph.bytes(of: value))
        case .array, .map, .alias:
            let home = cycles.home(of: id)
            let start = output.count
            if home == nil || home == slot {
                try writeItems(of: value, graph, depth: depth + 1)
                if home != nil, !isInKey { places[id] = start..<output.count }
            } else {
                if !isInKey { cuts.append((start, id)) }
                output.append(text: #""[Circular]""#)
            }
        }
        guard max(output.count, work) <= limit else { throw .oversized }
    }

    private mutating func writeItems(
        of container: ValueGraph.Value, _ graph: borrowing ValueGraph, depth: Int
    ) throws(TranscodingError) {
        let isMap = container.kind == .map
        output.append(ascii: isMap ? "{" : "[")
        for slot in container.range {
            let startsItem = !isMap || (slot - container.start).isMultiple(of: 2)
            if startsItem, slot > container.start { output.append(ascii: ",") }
            if isMap, startsItem {
                try writeKey(at: slot, graph, depth: depth)
            } else {
                try write(graph[slot: slot], at: slot, graph, depth: depth)
            }
        }
        output.append(ascii: isMap ? "}" : "]")
    }

    /// Writes a string as it is, and any other key as a string that contains its JSON.
    private mutating func writeKey(at slot: Int, _ graph: borrowing ValueGraph, depth: Int)
        throws(TranscodingError)
    {
        let start = output.count
        let binaryCount = annotations.binary.count
        let wasInKey = exchange(&isInKey, with: true)
        try write(graph[slot: slot], at: slot, graph, depth: depth)
        isInKey = wasInKey
        if output[start] != UInt8(ascii: "\"") {
            let json = unsafe Array(output.elements[start...])
            output.truncate(to: start)
            try unsafe json.withUnsafeBufferPointer { json throws(TranscodingError) in
                try unsafe writeString(UnsafeRawBufferPointer(json))
            }
            if annotations.binary.count > binaryCount {
                annotations.binary[binaryCount...] = [start + 1..<output.count - 1]
            }
        }
        output.append(ascii: ":")
    }

    private mutating func write(_ number: Double) {
        guard !number.isFinite else { return output.append(text: number.description) }
        output.append(
            text: number.isNaN ? #""NaN""# : number < 0 ? #""-Infinity""# : #""Infinity""#)
    }

    private mutating func writeString(_ bytes: UnsafeRawBufferPointer) throws(TranscodingError) {
        guard output.count + bytes.count <= limit else { throw .oversized }
        let start = output.count
        var escaper = unsafe JSONStringEscaper(bytes)
        output.append(ascii: "\"")
        while case let count = min(escaper.remaining, 4096), count > 0 {
            unsafe output.append(atMost: (count + 2) * JSONStringEscaper.maxExpansion) {
                unsafe escaper.escape(count, to: $0)
            }
        }
        output.append(ascii: "\"")
        guard !escaper.isASCII, unsafe !Self.isUTF8(bytes) else { return }
        output.truncate(to: start)
        unsafe writeBinary(bytes)
    }

    private mutating func writeBinary(_ bytes: UnsafeRawBufferPointer) {
        var base64: [UInt8] = []
        Base64.append(unsafe Array(bytes), to: &base64)
        output.append(ascii: "\"")
        annotations.binary.append(output.count..<output.count + base64.count)
        unsafe base64.withUnsafeBytes { unsafe output.append(raw: $0) }
        output.append(ascii: "\"")
    }

    private static func isUTF8(_ bytes: UnsafeRawBufferPointer) -> Bool {
        let units = unsafe bytes.assumingMemoryBound(to: UInt8.self)
        return unsafe (try? UTF8Span(validating: units.span)) != nil
    }
}

extension ValueGraphWriter {
    /// See `Transcoder.containsString`.
    mutating func containsString(
        under root: ValueGraph.ID, in graph: borrowing ValueGraph,
        where test: (UnsafeRawBufferPointer) -> Bool
    ) throws(TranscodingError) -> Bool {
        pending.truncate(to: 0)
        pending.append(root)
        isVisited.truncate(to: 0)
        isVisited.append(repeating: false, count: graph.count)
        var next = 0
        while next < pending.count {
            let id = try graph.resolved(pending[next])
            next += 1
            guard !isVisited[id] else { continue }
            isVisited[id] = true
            let value = graph[id]
            if value.isText, unsafe test(graph.bytes(of: value)) {
                return unsafe isUnchanged(graph.bytes(of: value))
            }
            for slot in value.isContainer ? value.range : 0..<0 {
                pending.append(graph[slot: slot])
            }
        }
        return false
    }

    private mutating func isUnchanged(_ string: UnsafeRawBufferPointer) -> Bool {
        restart()
        limit = .max
        return unsafe (try? writeString(string)) != nil && output.count == string.count + 2
    }
}
