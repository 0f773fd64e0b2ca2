import GrepvineDistCore
import Testing

@Suite("Keyrings")
struct KeyringTests {
    private static let a = KeyID(rawValue: 1)
    private static let b = KeyID(rawValue: 2)
    private static let c = KeyID(rawValue: 3)
    private static let d = KeyID(rawValue: 4)

    private static func ring(_ keys: [KeyID], _ primary: KeyID, number: UInt64 = 5) throws
        -> KeyringMetadata
    {
        try #require(KeyringMetadata(number: number, keys: keys, primary: primary))
    }

    @Test("each step of a key rotation (add, use, remove) increments the version (S6)")
    func rotation() throws {
        var ring = try Self.ring([Self.a], Self.a, number: 0)
        for (operation, keys, primary) in [
            (KeyringChange.Operation.add(Self.b), [Self.a, Self.b], Self.a),
            (.use(Self.b), [Self.a, Self.b], Self.b), (.remove(Self.a), [Self.b], Self.b),
        ] {
            let next = try ring.changed(
                by: KeyringChange(operation, expectedVersion: ring.version), unconfirmed: [])
            #expect(next.version > ring.version)
            #expect(next.version.number == ring.version.number + 1)
            #expect(next.keys == keys)
            #expect(next.primary == primary)
            ring = next
        }
    }

    @Test("adding an existing key or using the current primary key changes nothing")
    func repetition() throws {
        let ring = try Self.ring([Self.a, Self.b], Self.a)
        for operation in [KeyringChange.Operation.add(Self.b), .use(Self.a)] {
            let change = KeyringChange(operation, expectedVersion: ring.version)
            #expect(try ring.changed(by: change, unconfirmed: ["n2"]) == ring)
        }
    }

    @Test("an invalid change, such as removing the primary key, is rejected with its reason")
    func rejections() throws {
        let full = try Self.ring([Self.a, Self.b, Self.c], Self.b)
        let cases: [(KeyringChange.Operation, [String], KeyringChangeError)] = [
            (.add(Self.d), [], .full), (.use(Self.d), [], .noSuchKey(Self.d)),
            (.remove(Self.d), [], .noSuchKey(Self.d)), (.remove(Self.b), [], .isPrimary(Self.b)),
            (.use(Self.a), ["n2"], .unconfirmed(["n2"])),
            (.remove(Self.a), ["n2", "n3"], .unconfirmed(["n2", "n3"])),
        ]
        for (operation, unconfirmed, rejection) in cases {
            let change = KeyringChange(operation, expectedVersion: full.version)
            #expect(throws: rejection) { try full.changed(by: change, unconfirmed: unconfirmed) }
        }
    }

    @Test("a forced change skips member confirmation but cannot remove the primary key")
    func force() throws {
        let ring = try Self.ring([Self.a, Self.b], Self.a)
        let use = KeyringChange(.use(Self.b), expectedVersion: ring.version, isForced: true)
        #expect(try ring.changed(by: use, unconfirmed: ["n2"]).primary == Self.b)
        let remove = KeyringChange(.remove(Self.a), expectedVersion: ring.version, isForced: true)
        #expect(throws: KeyringChangeError.isPrimary(Self.a)) {
            try ring.changed(by: remove, unconfirmed: [])
        }
    }

    @Test("a change for another keyring version is rejected, which prevents replay (S6)")
    func replay() throws {
        let ring = try Self.ring([Self.a], Self.a, number: 0)
        let change = KeyringChange(.add(Self.b), expectedVersion: ring.version)
        let next = try ring.changed(by: change, unconfirmed: [])
        #expect(throws: KeyringChangeError.versionMismatch) {
            try next.changed(by: change, unconfirmed: [])
        }
        // A different keyring with the same version number is rejected too.
        let other = try Self.ring([Self.c], Self.c, number: 0)
        #expect(throws: KeyringChangeError.versionMismatch) {
            try other.changed(by: change, unconfirmed: [])
        }
    }

    @Test("a keyring with the highest version number rejects a change")
    func highestVersion() throws {
        let ring = try Self.ring([Self.a], Self.a, number: 1 << 62)
        let change = KeyringChange(.add(Self.b), expectedVersion: ring.version)
        #expect(throws: KeyringChangeError.versionExhausted) {
            try ring.changed(by: change, unconfirmed: [])
        }
    }

    @Test("concurrently changed keyrings have distinct, totally ordered versions")
    func order() throws {
        let left = try Self.ring([Self.a, Self.b], Self.a)
        let right = try Self.ring([Self.a, Self.c], Self.a)
        #expect(left.version != right.version)
        #expect((left.version < right.version) != (right.version < left.version))
        #expect(try Self.ring([Self.a, Self.b], Self.a).version == left.version)
        #expect(try Self.ring([Self.a, Self.b], Self.b).version != left.version)
        #expect(
            try Self.ring([Self.d], Self.d, number: 6).version > max(left.version, right.version))
    }

    @Test("a keyring needs one to three distinct keys, including its primary key")
    func invalid() {
        for keys in [[], [Self.b], [Self.a, Self.a], [Self.a, Self.b, Self.c, Self.d]] {
            #expect(KeyringMetadata(number: 1, keys: keys, primary: Self.a) == nil)
        }
    }

    @Test("the shared key is the primary key if possible, else the newest common key")
    func sharedKey() throws {
        let ring = try Self.ring([Self.a, Self.b, Self.c], Self.b)
        #expect(ring.sharedKey(with: [Self.a, Self.b]) == Self.b)
        #expect(ring.sharedKey(with: [Self.a, Self.c]) == Self.c)
        #expect(ring.sharedKey(with: [Self.d]) == nil)
    }

    @Test("a key ID round-trips through eight hexadecimal digits")
    func names() {
        for number in [UInt32(0), 1, 0xdead_beef, .max] {
            let name = KeyID(rawValue: number)
            #expect(name.description.count == 8)
            #expect(KeyID(hex: name.description) == name)
        }
        for text in ["", "1234567", "123456789", "+1234567", "xyzxyzxy"] {
            #expect(KeyID(hex: text) == nil)
        }
    }
}
