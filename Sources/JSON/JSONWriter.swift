import GrepvineDistCore

/// A streaming JSON encoder. It writes members in the order of the calls and adds the punctuation.
///
/// Use `member` and the named containers inside an object, and `value` and the unnamed containers
/// elsewhere. A nil value is written as `null`.
///
///     JSONWriter.line { json in
///         json.member("name", "n1")
///         json.array("ports") { $0.value(6379) }
///     }
package struct JSONWriter {
    /// The whitespace that the writer puts between items.
    package enum Layout: Sendable {
        /// No whitespace.
        case compact
        /// Each item of the outermost container on its own line.
        case itemPerLine
    }

    private var bytes: [UInt8] = []
    private let layout: Layout
    private var depth = 0
    private var position = Position.afterName

    /// What was written last, which determines the separator before the next item. A top-level
    /// value needs none.
    private enum Position { case afterName, afterBracket, afterItem }

    /// Appends the one value that `body` writes, without copying `output`.
    package static func append(
        to output: inout [UInt8], layout: Layout = .compact, _ body: (inout JSONWriter) -> Void
    ) {
        var writer = JSONWriter(layout: layout)
        swap(&writer.bytes, &output)
        body(&writer)
        swap(&writer.bytes, &output)
    }

    /// Returns the one value that `body` writes.
    package static func text(
        layout: Layout = .compact, _ body: (inout JSONWriter) -> Void
    ) -> String {
        var bytes: [UInt8] = []
        append(to: &bytes, layout: layout, body)
        return String(decoding: bytes, as: UTF8.self)
    }

    /// Appends an object and a line feed: one record of JSON Lines.
    package static func appendLine(
        to output: inout [UInt8], _ members: (inout JSONWriter) -> Void
    ) {
        append(to: &output) { $0.object(members) }
        output.append(UInt8(ascii: "\n"))
    }

    /// Returns the bytes of an object and a line feed.
    package static func record(_ members: (inout JSONWriter) -> Void) -> [UInt8] {
        var bytes: [UInt8] = []
        bytes.reserveCapacity(256)
        appendLine(to: &bytes, members)
        return bytes
    }

    /// Returns a record of JSON Lines whose first member is `type`.
    package static func record(_ type: String, _ members: (inout JSONWriter) -> Void) -> [UInt8] {
        record { json in
            json.member("type", type)
            members(&json)
        }
    }

    /// Returns one JSON object with the given members, followed by a line feed.
    package static func line(_ members: (inout JSONWriter) -> Void) -> String {
        text { $0.object(members) } + "\n"
    }

    /// Returns `string` escaped and in quotes.
    package static func quoted(_ string: String) -> String { text { $0.value(string) } }

    package mutating func object(_ members: (inout JSONWriter) -> Void) {
        open(UInt8(ascii: "{"))
        members(&self)
        close(UInt8(ascii: "}"))
    }

    package mutating func object(_ name: String, _ members: (inout JSONWriter) -> Void) {
        writeName(name)
        object(members)
    }

    package mutating func array(_ elements: (inout JSONWriter) -> Void) {
        open(UInt8(ascii: "["))
        elements(&self)
        close(UInt8(ascii: "]"))
    }

    package mutating func array(_ name: String, _ elements: (inout JSONWriter) -> Void) {
        writeName(name)
        array(elements)
    }

    package mutating func objects<Item>(
        of items: some Sequence<Item>, _ members: (inout JSONWriter, Item) -> Void
    ) {
        array { json in
            for item in items { json.object { members(&$0, item) } }
        }
    }

    package mutating func objects<Item>(
        _ name: String, of items: some Sequence<Item>, _ members: (inout JSONWriter, Item) -> Void
    ) {
        writeName(name)
        objects(of: items, members)
    }

    package mutating func value(_ string: String) {
        beginItem()
        var string = string
        string.withUTF8 { writeString($0) }
    }

    package mutating func value(_ number: Int) {
        beginItem()
        var digits = String(Int64(number))
        digits.withUTF8 { bytes.append(contentsOf: $0) }
    }

    /// Writes a decoded value. Its numbers must be finite.
    package mutating func value(json: JSONValue) {
        switch json {
        case .text(let text): value(text)
        case .number(let number):
            literal(Int(exactly: number).map(String.init) ?? "\(number)")
        case .bool(let flag): literal("\(flag)")
        case .null: literal("null")
        case .array(let items): array { for item in items { $0.value(json: item) } }
        case .object(let members):
            object { writer in
                for member in members {
                    writer.writeName(member.name)
                    writer.value(json: member.value)
                }
            }
        }
    }

    private mutating func literal(_ text: String) {
        beginItem()
        bytes += text.utf8
    }

    package mutating func member(_ name: String, _ string: String?) {
        guard let string else { return null(name) }
        writeName(name)
        value(string)
    }

    /// Writes an `Int` member. Faster than the generic overload, which matters for grep results.
    package mutating func member(_ name: String, _ number: Int) {
        writeName(name)
        value(number)
    }

    package mutating func member(_ name: String, _ number: (some BinaryInteger)?) {
        member(name, literal: number.map { String($0) } ?? "null")
    }

    /// Writes `null` for infinity and NaN, which JSON cannot represent.
    package mutating func member(_ name: String, _ number: Double) {
        member(name, literal: number.isFinite ? "\(number)" : "null")
    }

    package mutating func member(_ name: String, _ flag: Bool) {
        member(name, literal: flag ? "true" : "false")
    }

    package mutating func member(_ name: String, _ strings: [String]) {
        array(name) { json in
            for string in strings { json.value(string) }
        }
    }

    package mutating func null(_ name: String) { member(name, literal: "null") }

    /// Writes a value that the caller has formatted, such as `1.500`. It must be valid JSON.
    package mutating func member(_ name: String, literal: String) {
        writeName(name)
        self.literal(literal)
    }

    /// Writes `data` as the string `name` if it is valid UTF-8, else in Base64 as `binaryName`.
    package mutating func member(_ name: String, orBase64 binaryName: String, _ data: [UInt8]) {
        if let string = String(validating: data, as: UTF8.self) { return member(name, string) }
        writeName(binaryName)
        beginItem()
        bytes.append(UInt8(ascii: "\""))
        Base64.append(data, to: &bytes)
        bytes.append(UInt8(ascii: "\""))
    }

    /// Writes arbitrary bytes as ripgrep does: `{"text":…}`, or `{"bytes":…}` in Base64.
    package mutating func member(_ name: String, data: [UInt8]) {
        object(name) { $0.member("text", orBase64: "bytes", data) }
    }

    /// Writes `items`, unless the output would then exceed `limit` bytes. Returns whether it did.
    package mutating func write(within limit: Int, _ items: (inout JSONWriter) -> Void) -> Bool {
        let oldCount = bytes.count
        let oldPosition = position
        items(&self)
        guard bytes.count > limit else { return true }
        bytes.removeLast(bytes.count - oldCount)
        position = oldPosition
        return false
    }

    private mutating func open(_ bracket: UInt8) {
        beginItem()
        bytes.append(bracket)
        depth += 1
        position = .afterBracket
    }

    private mutating func close(_ bracket: UInt8) {
        if breaksLines { bytes.append(UInt8(ascii: "\n")) }
        bytes.append(bracket)
        depth -= 1
        position = .afterItem
    }

    private var breaksLines: Bool { layout == .itemPerLine && depth == 1 }

    private mutating func beginItem() {
        if position == .afterItem { bytes.append(UInt8(ascii: ",")) }
        if position != .afterName, breaksLines { bytes += "\n  ".utf8 }
        position = .afterItem
    }

    private mutating func writeName(_ name: String) {
        value(name)
        bytes.append(UInt8(ascii: ":"))
        position = .afterName
    }

    /// Writes a quoted, escaped JSON string.
    private mutating func writeString(_ utf8: UnsafeBufferPointer<UInt8>) {
        bytes.append(UInt8(ascii: "\""))
        var escaper = JSONStringEscaper(UnsafeRawBufferPointer(utf8))
        let capacity = 128 * JSONStringEscaper.maxExpansion
        withUnsafeTemporaryAllocation(of: UInt8.self, capacity: capacity) { buffer in
            while escaper.remaining > 0, let start = buffer.baseAddress {
                let count = escaper.escape(capacity / JSONStringEscaper.maxExpansion, to: start)
                bytes.append(contentsOf: UnsafeBufferPointer(start: start, count: count))
            }
        }
        bytes.append(UInt8(ascii: "\""))
    }
}

/// Writes `Encodable` reports. The name of a member is its coding key in snake_case. A duration is
/// in microseconds if its key ends with `Micros`, and otherwise in milliseconds.
extension JSONWriter {
    /// Returns a report, followed by a line feed.
    package static func line(encoding report: any Encodable) -> String {
        text { $0.encode(report) } + "\n"
    }

    package mutating func member(_ name: String, encoding report: any Encodable) {
        writeName(name)
        encode(report)
    }

    /// Adds the properties of a struct to the current object. A report names only its exceptions,
    /// by their coding keys, so that a new property needs no change there.
    package mutating func members(
        of report: any Encodable, except omitted: Set<String> = [],
        renaming names: [String: String] = [:]
    ) {
        let parts = ShapeEncoder.split(report).parts.filter { !omitted.contains($0.name) }
        members(parts.map { (names[$0.name] ?? $0.name, $0.value) })
    }

    private mutating func members(_ parts: [(name: String, value: (any Encodable)?)]) {
        for (key, part) in parts {
            writeName(key.map { $0.isUppercase ? "_" + $0.lowercased() : "\($0)" }.joined())
            encode(key.hasSuffix("Micros") ? (part as? Duration)?.wholeMicroseconds ?? part : part)
        }
    }

    private mutating func encode(_ part: (any Encodable)?) {
        guard let part else { return literal("null") }
        switch part {
        case is Bool, is any BinaryInteger: literal("\(part)")
        case is String, is NodeID, is GrepvineAddress, is KeyID, is Probability, is ChaosDirections:
            value("\(part)")
        case let number as Double: literal(number.isFinite ? "\(number)" : "null")
        case let time as Duration: encode(time.wholeMilliseconds)
        case let slot as Slot: encode(slot.number)
        case let partition as Partition: encode(partition.number)
        case let key as GrepvineKey: object { $0.member("text", orBase64: "bytes", key.bytes) }
        default:
            let encoder = ShapeEncoder.split(part)
            switch encoder.shape {
            case .single: encode(encoder.parts[0].value)
            case .list: array { for element in encoder.parts { $0.encode(element.value) } }
            case .fields: object { $0.members(encoder.parts) }
            }
        }
    }
}
