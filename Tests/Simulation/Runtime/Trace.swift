import GrepvineDistCore
import GrepvineReplication
import GrepvineTransport

/// Record of a run: a hash that must be equal for all runs of a seed and, optionally, a readable
/// log.
struct Trace {
    private(set) var hash: UInt64 = 0x9e37_79b9_7f4a_7c15
    private(set) var lines: [String] = []
    let keepsLines: Bool

    mutating func fold(_ word: UInt64) {
        hash = FastHash.fold(hash ^ word, 0xd6e8_feb8_6659_fd93) &+ word
    }

    mutating func fold(_ bytes: [UInt8]) {
        fold(FastHash.hash(bytes.span.bytes, secret: UInt64(bytes.count)))
    }

    /// Hashes a sequence of frames. For frames that can carry an error message only the header is
    /// hashed, so that rewording a message does not change the trace.
    mutating func fold(frames bytes: [UInt8]) {
        let decoder = FrameDecoder(limit: FrameHeader.maxFrameSize)
        var rest = bytes[...]
        while case .frame(let header, _, let length) = rest.withUnsafeBytes(decoder.decode) {
            if Self.kindsWithMessages.contains(header.kind) {
                for word in [UInt64(header.kind), header.requestID, header.epoch, header.clock] {
                    fold(word)
                }
            } else {
                fold(Array(rest.prefix(length)))
            }
            rest = rest.dropFirst(length)
        }
        fold(Array(rest))
    }

    private static let kindsWithMessages = [
        FrameKind.rejected.rawValue, PeerMessageKind.forwardReply.rawValue,
    ]

    /// Appends a timestamped line. `text` is evaluated only if lines are kept.
    mutating func log(_ time: Int64, _ text: () -> String) {
        guard keepsLines else { return }
        lines.append("\((time / 1000).fixedPoint(decimals: 6)) \(text())")
    }
}
