/// Time that passes while the nodes exchange their frames.
extension ThreeNodeCluster {
    /// Advances time in steps of 50 ms, and calls `step` after the frames of each are delivered.
    func run(for time: Duration, step: () -> Void = {}) {
        for _ in 0..<Int(time / .milliseconds(50)) {
            advance(.milliseconds(50))
            _ = exchange()
            step()
        }
    }

    /// Runs a space-separated command on a new connection to the second node, and returns its
    /// reply. No time passes.
    @discardableResult
    func runElsewhere(_ line: String) -> String {
        let other = TestRedisClient(nodes[1], id: 70)
        var reply = other.send(TestRedisClient.command(line.split(separator: " ").map(String.init)))
        for _ in 0..<8 {
            _ = exchange()
            reply += other.proceed()
        }
        return reply
    }
}
