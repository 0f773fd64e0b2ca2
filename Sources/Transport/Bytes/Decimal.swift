/// Writes `number` as ASCII decimal digits and returns the number of bytes written, at most 20.
func writeDecimal(_ number: Int64, at start: UnsafeMutablePointer<UInt8>) -> Int {
    let magnitude = number.magnitude
    guard number < 0 else { return writeDigits(magnitude, at: start) }
    start[0] = UInt8(ascii: "-")
    return 1 + writeDigits(magnitude, at: start + 1)
}

/// Writes the digits of `number` and returns how many there are. Short numbers need no loop.
@inline(__always)
func writeDigits(_ number: UInt64, at start: UnsafeMutablePointer<UInt8>) -> Int {
    func digit(_ value: UInt32) -> UInt8 { UInt8(ascii: "0") &+ UInt8(truncatingIfNeeded: value) }
    let short = UInt32(truncatingIfNeeded: number)
    if number < 10 {
        start[0] = digit(short)
        return 1
    }
    if number < 100 {
        start[0] = digit(short / 10)
        start[1] = digit(short % 10)
        return 2
    }
    guard number < 1000 else { return writeManyDigits(number, at: start) }
    start[0] = digit(short / 100)
    start[1] = digit(short / 10 % 10)
    start[2] = digit(short % 10)
    return 3
}

private func writeManyDigits(_ number: UInt64, at start: UnsafeMutablePointer<UInt8>) -> Int {
    let zero = UInt8(ascii: "0")
    let length = digitCount(number)
    var rest = number
    var index = length
    while index > 0 {
        let (quotient, digit) = rest.quotientAndRemainder(dividingBy: 10)
        index &-= 1
        start[index] = zero &+ UInt8(truncatingIfNeeded: digit)
        rest = quotient
    }
    return length
}

private func digitCount(_ number: UInt64) -> Int {
    var count = 1
    var rest = number
    while rest >= 10_000 {
        rest /= 10_000
        count &+= 4
    }
    return count &+ (rest >= 1000 ? 3 : rest >= 100 ? 2 : rest >= 10 ? 1 : 0)
}
