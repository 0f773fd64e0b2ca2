import GrepvineCompression

/// A reader of an input from start to end, which decodes it if it begins like gzip or zstd data.
struct StreamReader: ImportSource {
    private static let codings: [(magic: [UInt8], coding: StreamDecoder.Coding)] =
        [(magic: [0x1f, 0x8b], coding: .gzip), (magic: [0x28, 0xb5], coding: .zstd)]
        + SkippableFrame.magics.map { (magic: $0, coding: StreamDecoder.Coding.zstd) }

    private let input: InputFile
    private var isDecided = false
    private var decoder: StreamDecoder?
    private var buffered: ArraySlice<UInt8> = []

    init(_ input: InputFile) { self.input = input }

    static func isCompressed(_ head: [UInt8]) -> Bool { coding(of: head[...]) != nil }

    private static func coding(of head: ArraySlice<UInt8>) -> StreamDecoder.Coding? {
        codings.first { head.starts(with: $0.magic) }?.coding
    }

    mutating func read() throws(CommandError) -> ArraySlice<UInt8>? {
        while true {
            if let bytes = try takeBuffered() { return bytes }
            guard let more = try input.readAvailable() else { return try finish() }
            guard !more.isEmpty else { return [] }
            buffered = (Array(buffered) + more)[...]
        }
    }

    /// Returns at least one byte, or nil if more input is needed.
    private mutating func takeBuffered() throws(CommandError) -> ArraySlice<UInt8>? {
        if !isDecided {
            let head = buffered
            decoder = Self.coding(of: head).map { StreamDecoder($0) }
            guard decoder != nil || !Self.codings.contains(where: { $0.magic.starts(with: head) })
            else { return nil }
            isDecided = true
        }
        guard let decoder else {
            defer { buffered = [] }
            return buffered.isEmpty ? nil : buffered
        }
        while true {
            let step = buffered.withUnsafeBytes { bytes in
                decoder.decode(bytes).map { (consumed: $0.consumed, output: Array($0.output)) }
            }
            guard let step else { throw CommandError("\(input.name): cannot be decompressed") }
            buffered = buffered.dropFirst(step.consumed)
            if !step.output.isEmpty { return step.output[...] }
            if step.consumed == 0 { return nil }
        }
    }

    private mutating func finish() throws(CommandError) -> ArraySlice<UInt8>? {
        if let decoder, !decoder.isComplete {
            throw CommandError("\(input.name): the \(decoder.coding.rawValue) data is truncated")
        }
        isDecided = true
        return try takeBuffered()
    }
}
