import Testing

@testable import GrepvineCLI

@Suite("The syntax of a configuration file")
struct ConfigurationFileTests {
    @Test(
        "comments and trailing commas become spaces, and nothing else does",
        arguments: [
            ("// a\n1 // b", "    \n1     "),
            (#"{/**/"//"/* * */:/*"*/"/*"}"#, #"{    "//"       :     "/*"}"#),
            ("[1, ]", "[1  ]"), (#"{"a":1,/**/}"#, #"{"a":1     }"#),
            (#"["\",]//",]"#, #"["\",]//" ]"#), ("[,]", "[,]"), ("[1,,]", "[1,,]"),
            ("1 /", "1 /"), ("1 /*/", "1 /*/"),
        ])
    func extensions(_ text: String, _ expected: String) {
        #expect(ConfigurationFile.withoutExtensions(Array(text.utf8)) == Array(expected.utf8))
    }
}
