import GrepvineDistCore
import GrepvineGossip
import Testing

@Suite("The encoding of a member's metadata")
struct MemberMetadataTests {
    private static let flagsOffset = 60

    private func encoded(_ metadata: MemberMetadata) -> [UInt8] {
        var writer = ByteWriter()
        metadata.encode(into: &writer)
        return writer.bytes
    }

    @Test("metadata has its recorded bytes")
    func recordedBytes() {
        var metadata = MemberMetadata()
        metadata.respPort = 1
        metadata.httpPort = 2
        metadata.weight = 3
        metadata.recovering = 4
        metadata.minProtocolVersion = 5
        metadata.maxProtocolVersion = 6
        metadata.topologyEpoch = 7
        metadata.topologyDigest = 8
        metadata.viewDigest = 9
        metadata.seedDigest = 10
        metadata.clusterID = NodeID(high: 11, low: 12)
        metadata.rival = RivalCluster(id: NodeID(high: 13, low: 14), size: 15, isDisposable: true)
        metadata.zone = "z"
        metadata.host = "h"
        metadata.extra = [16]
        let bytes = encoded(metadata)
        let recorded =
            "01000200030004000500060007000000000000000800000000000000"
            + "09000000000000000a000000000000000b000000000000000c00000000000000"
            + "040d000000000000000e000000000000000f0001017a016810"
        #expect(bytes.map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined() == recorded)
        #expect(MemberMetadata(bytes[...]) == metadata)
    }

    @Test("each flag has its bit, and an unknown bit is rejected")
    func flags() {
        let bits: [UInt8: WritableKeyPath<MemberMetadata, Bool>] = [
            1: \.isDiskless, 2: \.evictsAnyKey, 8: \.hasForeignSeed, 16: \.isNamedByHost,
        ]
        for (bit, flag) in bits {
            var metadata = MemberMetadata()
            metadata[keyPath: flag] = true
            var bytes = encoded(metadata)
            #expect(bytes[Self.flagsOffset] == bit)
            #expect(MemberMetadata(bytes[...]) == metadata)
            bytes[Self.flagsOffset] |= 32
            #expect(MemberMetadata(bytes[...]) == nil)
        }
    }
}
