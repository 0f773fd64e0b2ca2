import GrepvineTransport

/// A reader of an input from start to end, which inflates it if it begins like a gzip file.
struct StreamReader: ImportSource {
    private enum Format {
        case undecided, plain
        case gzip(GzipDecoder)
    }

    private let input: ImportInput
    private var format = Format.undecided
    private var buffered: ArraySlice<UInt8> = []

    init(_ input: ImportInput) { self.input = input }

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
        if case .undecided = format {
            guard buffered.count >= ImportInput.gzipMagic.count else { return nil }
            format = buffered.starts(with: ImportInput.gzipMagic) ? .gzip(GzipDecoder()) : .plain
        }
        guard case .gzip(let decoder) = format else {
            defer { buffered = [] }
            return buffered.isEmpty ? nil : buffered
        }
        while true {
            let step = buffered.withUnsafeBytes { bytes in
                (try? decoder.decode(bytes)).map {
                    (consumed: $0.consumed, output: Array($0.output))
                }
            }
            guard let step else { throw CommandError("\(input.name): the gzip data is corrupt") }
            buffered = buffered.dropFirst(step.consumed)
            if !step.output.isEmpty { return step.output[...] }
            if step.consumed == 0 { return nil }
        }
    }

    private mutating func finish() throws(CommandError) -> ArraySlice<UInt8>? {
        if case .gzip(let decoder) = format, (try? decoder.finish()) == nil {
            throw CommandError("\(input.name): the gzip data is truncated")
        }
        guard case .undecided = format, !buffered.isEmpty else { return nil }
        format = .plain
        return try takeBuffered()
    }
}
