import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineNodeCore

@Suite("The queue of requests")
struct RequestQueueTests {
    private final class Request {}

    private struct Watched { weak var request: Request? }

    @Test(
        "each request keeps its ID, value and bytes, and is released once",
        arguments: [1, 2] as [UInt64])
    func model(seed: UInt64) {
        var random = SeededGenerator(testSeed: seed)
        var all: [Watched] = []
        do {
            var queue = RequestQueue<Request>(first: 7)
            var pending: [(id: UInt64, number: Int, size: Int)] = []
            for step in 0..<30_000 {
                // The queue grows past the length at which it moves its requests, and then drains.
                guard !pending.isEmpty, Int.random(in: 0..<9, using: &random) < 3 + step / 7_000
                else {
                    let request = Request()
                    let size = Int.random(in: 1...9, using: &random)
                    let position =
                        step % 50 == 0
                        ? queue.appendAside(request, size: size) : queue.append(request, size: size)
                    queue.bytes(at: position).copyBytes(
                        from: repeatElement(UInt8(all.count % 256), count: size))
                    pending.append((queue.id(at: position), all.count, size))
                    all.append(Watched(request: request))
                    continue
                }
                let index = Int.random(in: 0..<min(4, pending.count), using: &random)
                let (id, number, size) = pending[index]
                guard let position = queue.position(of: id),
                    queue[position] === all[number].request,
                    queue.bytes(at: position).elementsEqual(
                        repeatElement(UInt8(number % 256), count: size))
                else {
                    Issue.record("request \(number) has changed at step \(step)")
                    return
                }
                if step % 7 == 0, !position.isAside {
                    _ = queue.setAside(position)
                } else {
                    queue.remove(at: position)
                    pending.remove(at: index)
                }
            }
            let ids = queue.ids { _ in true }
            #expect(ids == pending.map(\.id))
        }
        #expect(all.allSatisfy { $0.request == nil })
    }
}
