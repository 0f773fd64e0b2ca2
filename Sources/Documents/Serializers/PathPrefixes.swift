/// The first steps of some paths. Of a document, they need only the containers along these steps,
/// and the whole value at which each ends.
///
/// As in `JSONPathMatcher`, a path has a state before each step and a final one, and a set of
/// states has one bit for each.
package final class PathPrefixes: Sendable {
    /// The operand of a step: the position of a name in `names`, or an array index.
    private let operands: [Range<Int>]
    private let names: [UInt8]
    let initials: UInt64
    let finals: UInt64
    private let onName, onIndex, onAny: UInt64
    /// A bit for each length, modulo 64, of the keys that a name may stand for.
    private let keyLengths: UInt64

    /// Returns nil if the paths need the whole document, or have too many steps. A path ends before
    /// its first descendant step.
    package init?(_ paths: [[JSONPath.Step]]) {
        var operands = [Range<Int>]()
        var names = [UInt8]()
        var initials: UInt64 = 0
        var finals: UInt64 = 0
        var onName: UInt64 = 0
        var onIndex: UInt64 = 0
        var onAny: UInt64 = 0
        var keyLengths: UInt64 = 0
        for path in paths {
            initials |= 1 << operands.count
            steps: for step in path {
                let bit: UInt64 = 1 << operands.count
                switch step {
                case .name(let name):
                    operands.append(names.count..<names.count + name.count)
                    names += name
                    onName |= bit
                    // A key that is not UTF-8 is named by its base64.
                    let decoded = name.count.isMultiple(of: 4) ? name.count / 4 * 3 : 0
                    for length in [name.count, decoded, decoded - 1, decoded - 2] {
                        keyLengths |= 1 &<< UInt64(max(0, length))
                    }
                case .index(let index):
                    operands.append(index..<index)
                    onIndex |= bit
                case .child:
                    operands.append(0..<0)
                    onAny |= bit
                case .descendant: break steps
                }
            }
            finals |= 1 << operands.count
            operands.append(0..<0)
        }
        guard operands.count <= UInt64.bitWidth, initials & finals == 0 else { return nil }
        self.operands = operands
        self.names = names
        self.initials = initials
        self.finals = finals
        self.onName = onName
        self.onIndex = onIndex
        self.onAny = onAny
        self.keyLengths = keyLengths
    }

    /// Returns a bit for each length, modulo 64, of the strings that lead on from some states.
    @inline(__always)
    func keyLengths(after set: UInt64) -> UInt64 { set & onAny == 0 ? keyLengths : .max }

    /// Returns the states of an array's element.
    @inline(__always)
    func states(after set: UInt64, index: Int) -> UInt64 {
        advance(set, among: onIndex) { $0.lowerBound == index }
    }

    /// Returns the states that a member may have.
    ///
    /// - Parameter key: The bytes of the member's key; nil if it is not a string.
    @inline(__always)
    func states(after set: UInt64, key: UnsafeRawBufferPointer?) -> UInt64 {
        advance(set, among: onName) { name in
            guard let key = unsafe key else { return true }
            return unsafe key.count == name.count
                && name.allSatisfy { unsafe names[$0] == key[$0 &- name.lowerBound] }
                || (key.count + 2) / 3 * 4 == name.count && key.contains { $0 >= 0x80 }
        }
    }

    @inline(__always)
    private func advance(_ set: UInt64, among states: UInt64, _ accepts: (Range<Int>) -> Bool)
        -> UInt64
    {
        var rest = set & states
        var advancing = set & onAny
        while rest != 0 {
            if accepts(operands[rest.trailingZeroBitCount]) { advancing |= rest & (0 &- rest) }
            rest &= rest &- 1
        }
        return advancing << 1
    }
}
