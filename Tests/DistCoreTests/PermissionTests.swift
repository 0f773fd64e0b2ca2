import Testing

@testable import GrepvineDistCore

@Suite("ACL rules")
struct PermissionTests {
    private static func account(_ rules: [String]) throws -> Account {
        var account = Account(name: "u")
        for rule in Account.joiningSelectors(rules) { try account.apply(rule) { $0 != "nosuch" } }
        return account
    }

    private static func permissions(_ rules: String) throws -> Permissions {
        Permissions(try account(rules.split(separator: " ").map(String.init)).selectors)
    }

    private static func write(_ key: String) -> Operation {
        Operation(.set, keys: [(Array(key.utf8), .write)])
    }

    @Test(
        "the general check and `allowsSet` agree on a SET (U1)",
        arguments: [
            ("+@all ~*", "a", true), ("~*", "a", false), ("+set ~a*", "ab", true),
            ("+set ~a*", "ba", false), ("+set %R~a*", "a", false), ("+set %W~a?c", "abc", true),
            ("+@write -set ~*", "a", false), ("-set +@write ~*", "a", true),
            ("+se ~*", "a", false), ("+set ~a*", "@db3/a", true), ("+set ~@*", "@db3/a", false),
            ("+set ~* db=0", "@db3/a", false), ("+set ~* db=3", "a", false),
            ("+set ~* db=3", "@db03/a", false), ("+set ~a* (+get ~b*)", "b", false),
            ("+get ~a* (+set ~b*)", "b", true), ("+@all ~* reset", "a", false),
        ])
    func set(_ rules: String, _ key: String, _ isAllowed: Bool) throws {
        let permissions = try Self.permissions(rules)
        #expect((permissions.denial(of: Self.write(key)) == nil) == isAllowed)
        let bytes = Array(key.utf8)
        let isFast = permissions.allowsSet(bytes.span.bytes)
        #expect(isFast == isAllowed)
    }

    @Test("a flush needs the right to write every key of every database")
    func flush() throws {
        var flush = Operation(.flushAll)
        flush.wholeDatabases = [(.all, .write)]
        #expect(try Self.permissions("+@all ~a*").denial(of: flush) == .key([42]))
        #expect(try Self.permissions("+@all ~* db=0").denial(of: flush) == .database)
        #expect(try Self.permissions("+@all %W~*").denial(of: flush) == nil)
    }

    @Test("a command's scope has only the readable keys of the selectors that allow it")
    func scope() throws {
        let scope = try #require(Self.permissions("+grep ~a* %W~b* (+get ~c*)").scope(for: .grep))
        #expect(["a", "b", "c"].map { scope.contains(Array($0.utf8)) } == [true, false, false])
        #expect(try Self.permissions("+grep %R~*").scope(for: .grep) == nil)
    }

    @Test("a role's prefix is literal, and only admin may flush or configure")
    func roles() throws {
        let writer = Permissions(try Self.account(Role.write.rules(prefixes: ["a*"])).selectors)
        #expect(writer.denial(of: Self.write("a*b")) == nil)
        #expect(writer.denial(of: Self.write("ab")) == .key(Array("ab".utf8)))
        for role in Role.allCases {
            let permissions = Permissions(try Self.account(role.rules()).selectors)
            #expect((permissions.denial(of: Self.write("a")) == nil) == (role != .read))
            for rule in [CommandRule.flushAll, .configSet] {
                #expect((permissions.denial(of: Operation(rule)) == nil) == (role == .admin))
            }
        }
    }

    @Test("an account survives its stored form")
    func storedForm() throws {
        var account = try Self.account([
            "on", "%R~a*", "~b)", "&c", "db=1,2", "+@read", "-get", "maxrps=5", "(+set", "~d*)",
        ])
        account.passwords = [
            PasswordHash(salt: [1], hash: [2]), PasswordHash(salt: [3], hash: [4]),
        ]
        account.generation = 7
        account.comment = "two\nlines"
        account.secretDigest = [9]
        account.expiry = GrepvineTime(milliseconds: 12)
        #expect(Account(name: "u", encoded: account.encoded) == account)
        #expect(Account(name: "u", encoded: account.encoded + "\nnew-rule") == nil)
    }

    @Test(
        "a malformed rule is refused, and no password is repeated",
        arguments: [
            "+nosuch", "+@nosuch", "%X~a", "~a\n+@all", "db=16", "maxrps=-1", "(>secret)", "",
        ])
    func malformed(_ rule: String) {
        let error = #expect(throws: RuleError.self) { try Self.account([rule]) }
        #expect(error?.description.contains("secret") == false)
    }

    @Test("rights to all keys that are granted in two steps survive the stored form")
    func mergedPatterns() throws {
        let account = try Self.account(["on", "%R~*", "~a*", "%W~*"])
        #expect(account.selectors[0].keyRules == ["~*"])
        #expect(Account(name: "u", encoded: account.encoded) == account)
    }
}
