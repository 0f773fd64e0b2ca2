/// Tests of all eight bytes of a word at once. The result is 0 if no byte passes the test;
/// otherwise its lowest set bit is in the least significant byte that does.
extension UInt64 {
    private static var ones: UInt64 { 0x0101_0101_0101_0101 }

    /// - Parameter limit: At most 128.
    @inline(__always)
    func bytes(below limit: UInt8) -> UInt64 {
        (self &- Self.ones &* UInt64(limit)) & ~self & (Self.ones &* 0x80)
    }

    @inline(__always)
    package func bytes(equalTo byte: UInt8) -> UInt64 {
        (self ^ (Self.ones &* UInt64(byte))).bytes(below: 1)
    }

    /// The quotes, backslashes and control characters.
    @inline(__always)
    package var specialBytesOfJSONString: UInt64 {
        bytes(below: 0x20) | bytes(equalTo: UInt8(ascii: "\"")) | bytes(equalTo: UInt8(ascii: "\\"))
    }
}
