import { ROOT } from '#runtime/programs/locations.js';

import { type Benchmark, type Findings, median, merged, type Part, rounded, type Target } from '../benchmark.ts';
import { sameEngineServer } from '../inference/contenders.ts';
import { randomTexts } from '../inference/embeddings.ts';
import { type Contender, startPool, startServer } from './contenders.ts';
import { simulatedReplicas } from './simulated-replicas.ts';
import { batchIn, byDocument, byQuestion, choices, embeddings, type Figures, longPrompt, simultaneousQuestions } from './workloads.ts';

const RELEASE_0_5_0 = '1e7e9e61d';
/** Of `randomTexts`, with SmolLM2's vocabulary. */
const TOKENS_PER_WORD = 1.15;

/** The lengths are in tokens. */
const FULL = { rounds: 3, document: 830, choices: 1_800, texts: 1_200, longPrompt: 3_000, simulatedSeconds: 20 };
const QUICK = { rounds: 1, document: 350, choices: 900, texts: 200, longPrompt: 1_200, simulatedSeconds: 10 };
const WARM_UP = { document: 40, texts: 16 };
const DOCUMENTS = 10;
const TEXT_WORDS = 68;

/** `other` is the grid of `--against`. */
type Side = 'grid' | 'server' | 'other';
type Round = Partial<Record<Side, Figures>>;

interface Workload {
  /** Returns new texts, which no contender has cached. */
  readonly texts: () => string[];
  readonly measure: (contender: Contender, texts: readonly string[]) => Promise<Figures>;
  readonly needsGrid?: true;
}

export const modelWork: Benchmark = {
  about: 'time and computed prompt tokens of one person’s batches, questions and embeddings on two agents, beside llama-server',
  runsOtherCheckout: true,
  async run({ quick, other, note }) {
    const size = quick ? QUICK : FULL;
    const { program, absent } = sameEngineServer();
    const checkouts = new Map<Side, string>([['grid', ROOT]]);
    if (other !== undefined) checkouts.set('other', other.folder);
    const { warmUp, workloads } = workloadsOf(size, quick);
    const rounds = Array.from({ length: size.rounds }, (): Round => ({}));
    const simulated: Round = {};
    function record(round: Round, side: Side, figures: Figures): void {
      round[side] = { ...round[side], ...figures };
      note(`${side}: ${Array.from(Object.entries(figures), ([name, value]) => `${name} ${rounded(value)}`).join(', ')}`);
    }

    for (const [side, checkout] of checkouts) record(simulated, side, await simulatedReplicas(checkout, size.simulatedSeconds));
    await using stack = new AsyncDisposableStack();
    const contenders: [Side, Contender][] = [];
    for (const [side, checkout] of checkouts) contenders.push([side, await startPool(stack, checkout)]);
    if (program !== undefined) contenders.push(['server', await startServer(stack, program)]);
    const takersOf = ({ needsGrid }: Workload) => contenders.filter(([, { grid }]) => grid !== undefined || !needsGrid);
    for (const workload of warmUp) for (const [, contender] of takersOf(workload)) await workload.measure(contender, workload.texts());
    for (const [n, round] of rounds.entries()) {
      note(`round ${n + 1} of ${rounds.length}`);
      for (const workload of workloads) {
        const texts = workload.texts();
        for (const [side, contender] of n % 2 === 0 ? takersOf(workload) : takersOf(workload).toReversed())
          record(round, side, await workload.measure(contender, texts));
      }
    }
    const targets = targetsOf(quick ? ['batch'] : ['batch', 'sortedBatch'], other?.commit === RELEASE_0_5_0);
    return merged([...partsOf(rounds), ...partsOf([simulated]), { targets, absent }]);
  },
};

function workloadsOf(size: typeof FULL, quick: boolean): Record<'warmUp' | 'workloads', Workload[]> {
  const ofEqualLength = randomTexts(0);
  const ofAnyLength = randomTexts();
  const documents = (count: number, tokens: number) => () => ofEqualLength(count, tokens / TOKENS_PER_WORD);
  return {
    warmUp: [
      { measure: simultaneousQuestions, texts: documents(1, WARM_UP.document) },
      { measure: embeddings, texts: () => ofAnyLength(WARM_UP.texts, TEXT_WORDS), needsGrid: true },
      { measure: longPrompt, texts: documents(1, WARM_UP.document), needsGrid: true },
    ],
    workloads: [
      { measure: batchIn('batch', byQuestion), texts: documents(DOCUMENTS, size.document) },
      ...(quick ? [] : [{ measure: batchIn('sortedBatch', byDocument), texts: documents(DOCUMENTS, size.document) }]),
      // With a shorter document, the questions alone would miss the target.
      { measure: simultaneousQuestions, texts: documents(1, FULL.document) },
      { measure: choices, texts: documents(2, size.choices) },
      { measure: embeddings, texts: () => ofAnyLength(size.texts, TEXT_WORDS), needsGrid: true },
      { measure: longPrompt, texts: documents(1, size.longPrompt), needsGrid: true },
    ],
  };
}

/** The medians of every side's figures, and the grid's times over those of the baselines in the same round. */
function partsOf(rounds: readonly Round[]): Part[] {
  const capitalized = (name: string): string => name.charAt(0).toUpperCase() + name.slice(1);
  return (['grid', 'server', 'other'] as const).flatMap((side) =>
    Object.keys(rounds[0]?.[side] ?? {}).map((name): Part => {
      const valueOf = (round: Round, of: Side = side): number => round[of]?.[name] ?? Number.NaN;
      const label = side === 'grid' ? name : side + capitalized(name);
      const values = { [label]: median(rounds.map((round) => valueOf(round))) };
      if (/To[A-Z]/.test(name)) return { ratios: values };
      if (side === 'grid' || !name.endsWith('Seconds')) return { figures: values };
      const ratio = median(rounds.map((round) => valueOf(round, 'grid') / valueOf(round)));
      return { figures: values, ratios: { [`${name}To${capitalized(side)}`]: ratio } };
    }),
  );
}

function targetsOf(batches: readonly string[], isAgainstRelease: boolean): Findings['targets'] {
  const targets: Record<string, Target> = {
    questionsReadsPerReplica: { atMost: 1.2 },
    questionsSecondsToServer: { atMost: 0.6 },
    fourChoicesToOne: { atMost: 1.2 },
    oneRequestToHalves: { atMost: 1.1 },
    simulatedSequencesPercent: { atLeast: 90 },
  };
  for (const batch of batches) {
    targets[`${batch}Reads`] = { atMost: 1.3 };
    targets[`${batch}SecondsToServer`] = { atMost: 1.1 };
    if (isAgainstRelease) targets[`${batch}SecondsToOther`] = { atMost: 0.33 };
  }
  return targets;
}
