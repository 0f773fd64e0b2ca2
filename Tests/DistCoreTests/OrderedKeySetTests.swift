import GrepvineDistCore
import Testing

@Suite("An ordered set of keys")
struct OrderedKeySetTests {
    @Test("each key keeps the position of its first insertion", arguments: [0, 1, 16, 17, 1000])
    func positions(count: Int) {
        let keys = (0..<count).map { GrepvineKey("key:\($0)") }
        var grown = OrderedKeySet()
        let inserted = (keys + keys).filter { grown.insert($0) }
        #expect(inserted == keys)
        for set in [grown, OrderedKeySet(keys + keys.reversed())] {
            #expect(set.elements == keys)
            #expect(keys.compactMap { set.position(of: $0) } == Array(0..<count))
            #expect(keys.compactMap { set.position(ofName: $0.bytes[...]) } == Array(0..<count))
            #expect(set.position(of: GrepvineKey("key:")) == nil)
        }
    }

    @Test("keys that were chosen to share a bucket keep their positions")
    func collisions() {
        let chosen = (0...).lazy.map { GrepvineKey("key:\($0)") }.filter { key in
            key.bytes.withRawSpan { FastHash.hash($0, secret: 0) } % 256 == 0
        }
        let all = Array(chosen.prefix(101))
        let keys = Array(all.dropLast())
        var set = OrderedKeySet()
        let inserted = (keys + keys).filter { set.insert($0) }
        #expect(inserted == keys)
        #expect(keys.compactMap { set.position(of: $0) } == Array(0..<100))
        #expect(keys.compactMap { set.position(ofName: $0.bytes[...]) } == Array(0..<100))
        #expect(set.position(of: all[100]) == nil)
    }
}
