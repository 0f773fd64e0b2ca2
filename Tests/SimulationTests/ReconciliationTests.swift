import GrepvineSimulation
import TestSupport
import Testing

@Suite("Reconciliation of two owners (A2)", .long)
struct ReconciliationTests {
    @Test("reconciliation traffic depends on the differences, not on the data size")
    func bytes() {
        let experiment = ReconciliationExperiment(entries: 20_000, seed: 3)
        let few = experiment.row(differences: 1)
        #expect(few.isComplete && few.digestBytes + few.sketchBytes < 4_000)
        #expect(few.exchanges == 1, "only one of the two owners starts an exchange")
        #expect(few.recordBytes > 0 && few.recordBytes < 1_000)
        let many = experiment.row(differences: 200)
        #expect(many.isComplete)
        // A list of all ids would take 16 bytes for each entry.
        #expect(many.digestBytes + many.sketchBytes < 20_000 * 16 / 4)
    }
}
