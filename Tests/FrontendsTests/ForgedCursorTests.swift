import TestSupport
import Testing

@testable import NodeTestSupport

@Suite("Forged cursors and session tokens", .long)
struct ForgedCursorTests {
    @Test("a node keeps serving after extreme numbers in every field")
    func extremes() {
        let forger = CursorForger()
        let numbers: [UInt64] = [0x1_0000_0000_0000, 0x7fff_ffff_ffff_ffff, UInt64.max]
        for use in forger.uses {
            for offset in stride(from: 1, to: use.contents.count, by: 8) {
                for number in numbers {
                    var contents = use.contents
                    CursorForger.store(number, at: offset, in: &contents)
                    _ = forger.send(use, contents: contents)
                }
            }
            let status = forger.send(use, contents: use.contents)
            #expect((200..<300).contains(status), "\(use.head)")
        }
    }
}
