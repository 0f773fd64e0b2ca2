/// Case folding for command names and options. Unicode folding and comparison would let other
/// characters pass for ASCII letters, such as the long s for `S` and the Kelvin sign for `K`.
extension String {
    /// The text in lower case, with `?` for each byte that is not ASCII.
    package var lowercasedKeyword: String { switchingCase(from: UInt8(ascii: "A")) }

    /// The text in upper case, with `?` for each byte that is not ASCII.
    package var uppercasedKeyword: String { switchingCase(from: UInt8(ascii: "a")) }

    /// Switches the case of the 26 letters that start at `first`.
    private func switchingCase(from first: UInt8) -> String {
        // The buffer has room for every byte, and each is initialised.
        unsafe String(unsafeUninitializedCapacity: utf8.count) { buffer in
            var count = 0
            for byte in utf8 {
                unsafe buffer[count] =
                    byte > 0x7f ? UInt8(ascii: "?") : byte &- first < 26 ? byte ^ 0x20 : byte
                count += 1
            }
            return count
        }
    }
}
