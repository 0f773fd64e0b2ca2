/// An array with a single owner, whose storage is reused for one value after another. An `Array`
/// would test its uniqueness at every append, which costs as much as reading an opcode.
///
/// Every access is checked against `count`, and the elements below it are initialised.
@safe struct ScratchArray<Element: BitwiseCopyable>: ~Copyable {
    private var storage: UnsafeMutablePointer<Element>?
    private var capacity = 0
    private(set) var count = 0

    deinit { unsafe storage?.deallocate() }

    var isEmpty: Bool { count == 0 }

    /// The elements, until the next change of the array.
    var elements: UnsafeBufferPointer<Element> {
        unsafe UnsafeBufferPointer(start: storage, count: count)
    }

    subscript(index: Int) -> Element {
        @inline(__always) get { unsafe address(of: index).pointee }
        @inline(__always) set { unsafe address(of: index).pointee = newValue }
    }

    /// Returns the element at a position that comes from serialised input.
    @inline(__always)
    func element(at index: Int) throws(TranscodingError) -> Element {
        guard index >= 0, index < count else { throw .malformed }
        return self[index]
    }

    @inline(__always)
    mutating func append(_ element: Element) {
        unsafe reserve(1).initialize(to: element)
        count &+= 1
    }

    mutating func append(repeating element: Element, count added: Int) {
        unsafe reserve(added).initialize(repeating: element, count: added)
        count += added
    }

    /// Appends a copy of some of the array's own elements.
    mutating func append(copyOf range: Range<Int>) {
        for index in range { append(self[index]) }
    }

    /// Lets `body` initialise up to `maxCount` further elements, whose number it returns.
    @inline(__always)
    mutating func append(atMost maxCount: Int, _ body: (UnsafeMutablePointer<Element>) -> Int) {
        count += unsafe body(reserve(maxCount))
    }

    @inline(__always)
    mutating func truncate(to newCount: Int) {
        precondition(newCount >= 0 && newCount <= count, "an array cannot grow by truncation")
        count = newCount
    }

    @inline(__always)
    private func address(of index: Int) -> UnsafeMutablePointer<Element> {
        precondition(UInt(bitPattern: index) < UInt(bitPattern: count), "index out of range")
        return unsafe storage.unsafelyUnwrapped + index
    }

    /// Returns the end of the elements, after which `added` more fit.
    @inline(__always)
    private mutating func reserve(_ added: Int) -> UnsafeMutablePointer<Element> {
        if capacity &- count <= added { grow(by: added) }
        return unsafe storage.unsafelyUnwrapped + count
    }

    @inline(never)
    private mutating func grow(by added: Int) {
        capacity = max(2 * capacity, count + added + 1, 512 / MemoryLayout<Element>.stride)
        let larger = UnsafeMutablePointer<Element>.allocate(capacity: capacity)
        if let storage = unsafe storage {
            unsafe larger.initialize(from: storage, count: count)
            unsafe storage.deallocate()
        }
        unsafe storage = larger
    }
}

extension ScratchArray<UInt8> {
    @inline(__always)
    mutating func append(ascii character: Unicode.Scalar) { append(UInt8(ascii: character)) }

    /// Appends bytes that lie outside this array.
    @inline(__always)
    mutating func append(raw bytes: UnsafeRawBufferPointer) {
        guard let start = bytes.baseAddress else { return }
        unsafe UnsafeMutableRawPointer(reserve(bytes.count)).copyMemory(
            from: start, byteCount: bytes.count)
        count &+= bytes.count
    }

    mutating func append(text: String) {
        for byte in text.utf8 { append(byte) }
    }

    /// Appends a number in decimal, with leading zeros up to `minDigits`.
    mutating func append(decimal number: Int, minDigits: Int = 1) {
        if number < 0 { append(ascii: "-") }
        var digits = 1
        var rest = number.magnitude / 10
        while rest > 0 {
            digits += 1
            rest = rest / 10
        }
        digits = max(digits, minDigits)
        rest = number.magnitude
        unsafe append(atMost: digits) { output in
            for place in (0..<digits).reversed() {
                unsafe output[place] = 0x30 | UInt8(truncatingIfNeeded: rest % 10)
                rest /= 10
            }
            return digits
        }
    }

    /// Appends an unsigned little-endian integer in decimal. This takes quadratic time.
    mutating func append(decimalOf magnitude: some BidirectionalCollection<UInt8>) {
        // Groups of 16 decimal digits, the least significant first.
        let base = 10_000_000_000_000_000
        var groups = [0]
        for byte in magnitude.reversed() {
            var carry = Int(byte)
            for index in groups.indices {
                (carry, groups[index]) = (groups[index] << 8 + carry).quotientAndRemainder(
                    dividingBy: base)
            }
            if carry > 0 { groups.append(carry) }
        }
        append(decimal: groups.removeLast())
        for group in groups.reversed() { append(decimal: group, minDigits: 16) }
    }
}
