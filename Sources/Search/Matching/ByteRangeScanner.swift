/// Finds the next byte that lies in one of up to three ranges, 16 bytes at a time. The lazy DFA
/// uses it to skip bytes that cannot start a match.
struct ByteRangeScanner: Sendable {
    private var lows: SIMD4<UInt8> = .zero
    private var widths: SIMD4<UInt8> = .zero
    private var count = 0

    /// Returns nil if the bytes are common in text or form more than three ranges, because running
    /// the DFA is then faster.
    init?(_ isMember: [Bool]) {
        var frequency = 0.0
        for byte in 0..<256 where isMember[byte] {
            frequency += ByteFrequency.frequency(of: UInt8(byte))
            if byte > 0, isMember[byte - 1] {
                widths[count - 1] += 1
            } else {
                guard count < 3 else { return nil }
                lows[count] = UInt8(byte)
                count += 1
            }
        }
        guard count > 0, frequency < 0.06 else { return nil }
        for index in count..<4 {
            lows[index] = lows[0]
            widths[index] = widths[0]
        }
    }

    /// Returns the offset of the first byte in `start..<end` that lies in a range, or `end`.
    func first(in bytes: UnsafeRawBufferPointer, from start: Int, to end: Int) -> Int {
        var index = start
        while index + 16 <= end {
            let vector = unsafe bytes.vector(at: index)
            var found = (vector &- lows[0]) .<= SIMD16(repeating: widths[0])
            for range in 1..<3 where range < count {
                let other = (vector &- lows[range]) .<= SIMD16(repeating: widths[range])
                found .|= other
            }
            if let lane = found.firstLane { return index + lane }
            index += 16
        }
        while index < end {
            let byte = unsafe bytes[index]
            for range in 0..<count where byte &- lows[range] <= widths[range] { return index }
            index += 1
        }
        return end
    }
}
