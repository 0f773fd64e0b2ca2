import GrepvineDistCore
import GrepvineDocuments
import Testing

@Suite("The type, lifetime and schema of a document")
struct DocumentPlanTests {
    @Test("the request's lifetime beats that of an edited value, which beats the rule")
    func lifetimes() {
        func decided(_ requested: GrepvineExpiration?, isEdit: Bool) -> GrepvineExpiration {
            DocumentPlan(
                type: nil, expiration: requested, isEdit: isEdit, rule: (Duration.seconds(1), nil)
            ).expiration
        }
        #expect(decided(GrepvineExpiration.never, isEdit: true) == .never)
        #expect(decided(nil, isEdit: true) == .keep)
        #expect(decided(nil, isEdit: false) == .after(.seconds(1)))
    }

    @Test("a value is checked whether the request, the old value or a schema makes it JSON")
    func types() {
        let plans = [
            DocumentPlan(type: .json, expiration: nil, rule: (nil, nil)),
            DocumentPlan(type: nil, expiration: nil, inheritedType: .json, rule: (nil, nil)),
            DocumentPlan(type: .text, expiration: nil, rule: (nil, DocumentSchema.acceptingAll)),
        ]
        for plan in plans {
            #expect(plan.type == .json)
            #expect(throws: SchemaViolation.self) { try plan.check(Array("{".utf8)) }
        }
    }
}
