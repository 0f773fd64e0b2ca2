import GrepvineDistCore

extension Duration {
    /// Applies jitter from the system's random numbers, for code that is never simulated.
    package func jittered(by fraction: Double) -> Duration {
        var random = SeededGenerator(seed: .random(in: 0 ... .max))
        return jittered(by: fraction, using: &random)
    }
}
