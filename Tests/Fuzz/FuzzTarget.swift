import Glibc

/// Code that libFuzzer calls with generated inputs. A finding is a trap, a report of
/// AddressSanitizer, a timeout or excessive memory use.
protocol FuzzTarget: SendableMetatype {
    /// Valid inputs from which mutation starts.
    static var seeds: [[UInt8]] { get }
    /// Keywords and boundary values that the mutator inserts.
    static var dictionary: [String] { get }
    static func run(_ input: FuzzInput)
}

private func environment(_ name: String) -> String? { getenv(name).map { String(cString: $0) } }

private let target: any FuzzTarget.Type = {
    switch environment("FUZZ_TARGET") {
    case "resp": RESPTarget.self
    case "commands": CommandsTarget.self
    case "rpc": RPCTarget.self
    case "http": HTTPTarget.self
    case "cursors": CursorTarget.self
    case "gossip": GossipTarget.self
    case "restore": RestoreTarget.self
    case "patterns": PatternTarget.self
    case "decoders": DecoderTarget.self
    case "serializers": SerializerTarget.self
    case "documents": DocumentTarget.self
    case "tables": TableTarget.self
    case "c": CTarget.self
    default: fatalError("FUZZ_TARGET must be one of the Makefile's FUZZ_TARGETS")
    }
}()

private func write(_ bytes: [UInt8], to path: String) {
    guard let file = fopen(path, "w"), fwrite(bytes, 1, bytes.count, file) == bytes.count,
        fclose(file) == 0
    else { fatalError("cannot write \(path)") }
}

/// Writes the target's seeds and dictionary into the directory `FUZZ_DIRECTORY`, if that is set.
@_cdecl("grepvine_fuzz_prepare")
public func prepareFuzzing() {
    guard let directory = environment("FUZZ_DIRECTORY") else { return }
    for (number, seed) in target.seeds.enumerated() {
        write(seed, to: "\(directory)/corpus/seed-\(number)")
    }
    let entries = (target.dictionary.map { Array($0.utf8) } + [FuzzInput.separator]).map { word in
        let escaped = word.map { ($0 < 16 ? "\\x0" : "\\x") + String($0, radix: 16) }
        return "\"\(escaped.joined())\"\n"
    }
    write(Array(entries.joined().utf8), to: "\(directory)/dictionary")
}

@_cdecl("grepvine_fuzz_run")
public func runFuzzInput(_ bytes: UnsafePointer<UInt8>?, _ count: Int) {
    guard let input = FuzzInput(Array(UnsafeBufferPointer(start: bytes, count: count))) else {
        return
    }
    target.run(input)
}
