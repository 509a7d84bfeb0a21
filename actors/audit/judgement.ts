import type { Capabilities } from '#contract/agent/agent-link.ts';
import { ModelEngine } from '#contract/jobs/requirements.ts';
import type { ReputationUpdate } from '#store/changes.ts';

/**
 * Interprets an audit's logit gaps, and decides the consequences for the devices. docs/internals/inference.md, "Audits", has the
 * method. A gap says how far the auditor's logits would have to differ to yield the token that the author sent.
 */

/** The largest allowed gap at one position, in logits. A larger one is not a rounding difference. */
export const MAX_GAP = 0.005;
/**
 * The limit for the sum of gaps. An honest machine's gaps are tiny, and rare unless the model's distribution is flat; in that case nine of
 * ten positions differed, by 0.0006 each.
 */
const MAX_GAP_SUM = 0.05;
const MAX_MEAN_GAP = 0.001;

/** The limit for the likelihoods after the last token. They reveal another model even if it chose the same tokens. */
export const MAX_LIKELIHOOD_GAP = 0.02;

/** The gaps allowed for an honest completion, in logits: at one position, and for their sum, as a constant plus a share per position. */
export interface Tolerance {
  readonly maxGap: number;
  readonly sum: number;
  readonly sumPerPosition: number;
  /** For the likelihoods after the last token. */
  readonly likelihoods: number;
}

/** For an author and an auditor with the same engine. */
export const SAME_ENGINE_TOLERANCE: Tolerance = {
  maxGap: MAX_GAP,
  sum: MAX_GAP_SUM,
  sumPerPosition: MAX_MEAN_GAP,
  likelihoods: MAX_LIKELIHOOD_GAP,
};
/**
 * For an author and an auditor with different engines, such as a GPU and a CPU, whose floats differ in width and order of summation. An
 * altered token or another model still exceeds it; another quantisation may not.
 */
export const CROSS_ENGINE_TOLERANCE: Tolerance = { maxGap: 1, sum: 1, sumPerPosition: 0.05, likelihoods: 1 };

/**
 * The engine that computed a completion, or null for a CPU. A claimed GPU that the device never registered is ignored, because it would
 * widen the tolerance.
 *
 * @param signed the engine as the device signed it; its last word names the hardware
 */
export function engineOf(signed: string, gpus: Capabilities['gpus']): ModelEngine | null {
  const claimed = ModelEngine.safeParse(signed.split(' ').at(-1)).data;
  return gpus.find(({ engine }) => engine !== undefined && engine === claimed)?.engine ?? null;
}

/**
 * @param auditor the engine of the auditor's GPUs; null: it computes on its CPU; undefined: no longer known
 * @param isOffloaded one of the two has a part of the model on another engine, and so computes like no other replica
 */
export function toleranceBetween(engine: ModelEngine | null, auditor: ModelEngine | null | undefined, isOffloaded = false): Tolerance {
  return engine === auditor && !isOffloaded ? SAME_ENGINE_TOLERANCE : CROSS_ENGINE_TOLERANCE;
}

/** What one auditor found. */
export interface AuditorFinding extends Opinion {
  readonly auditor: string;
  /** For a split replica: the devices of all its stages. The replica is trusted only if all of these devices are. */
  readonly team?: readonly string[];
  readonly trusted: boolean;
}

export interface Opinion {
  /** The device's signed output is what the model produces. */
  readonly right: boolean;
  readonly why: string;
  /** A problem of the completion that is not this device's fault, such as wrong tokens from an earlier, unsigned attempt. */
  readonly doubt?: string;
}

/**
 * Forms an opinion from an auditor's results.
 *
 * @param gaps the gap at each position and at the end, followed by that of the likelihoods if they were signed
 * @param positions the number of positions, including the end
 * @param prompts digests of the prompt's tokens, as signed and as the auditor made them
 * @param from the first position that this device generated
 */
export function opinionFromGaps(
  gaps: readonly number[],
  positions: number,
  prompts: { readonly signed: string | undefined; readonly computed: string | undefined },
  tolerance = SAME_ENGINE_TOLERANCE,
  from = 0,
): Opinion {
  if (gaps.length < positions || gaps.length > positions + 1)
    return { right: false, why: `the audit checked ${gaps.length} positions instead of ${positions}` };
  if (prompts.signed !== prompts.computed) return { right: false, why: 'it was computed for another prompt' };
  const problem = problemOf(gaps, positions, [from, positions], tolerance);
  if (problem !== null) return { right: false, why: problem };
  const likelihoodGap = gaps[positions] ?? 0;
  if (likelihoodGap > tolerance.likelihoods)
    return {
      right: false,
      why: `the likelihoods after its last token are ${likelihoodGap.toPrecision(3)} logits from the recomputed result`,
    };
  // The engine of the earlier attempts is unknown.
  const before = problemOf(gaps, positions, [0, from], CROSS_ENGINE_TOLERANCE);
  const why = `every position is within ${tolerance.maxGap} logits of the recomputed result`;
  return before === null
    ? { right: true, why }
    : { right: true, why, doubt: `${before}, and the device that generated that part was lost` };
}

/** The problem with the positions from `from` up to `to`, or null. */
function problemOf(gaps: readonly number[], positions: number, [from, to]: readonly [number, number], tolerance: Tolerance): string | null {
  const judged = gaps.slice(from, to);
  const worst = judged.reduce((max, gap) => Math.max(max, gap), 0);
  const at = from + judged.indexOf(worst);
  if (worst > tolerance.maxGap)
    return `${at === positions - 1 ? 'its end' : `token ${at}`} is ${worst.toPrecision(3)} logits from the recomputed result`;
  const sum = judged.reduce((all, gap) => all + gap, 0);
  return sum > tolerance.sum + judged.length * tolerance.sumPerPosition
    ? `all positions together are ${sum.toPrecision(3)} logits from the recomputed result`
    : null;
}

export interface Judgement {
  readonly verdict: 'right' | 'wrong' | 'disputed';
  readonly why: string;
  readonly reputationUpdates: readonly ReputationUpdate[];
}

/**
 * The verdict after these opinions; null when one more is needed. A trusted device's opinion is final; a single untrusted opinion never
 * gives a device a strike.
 */
export function judge(device: string, opinions: readonly AuditorFinding[]): Judgement | null {
  const [first] = opinions;
  if (first === undefined) return null;
  const deciding = opinions.find(({ trusted }) => trusted) ?? (opinions.every(({ right }) => right) ? first : majority(opinions));
  if (deciding === undefined) return null;
  const reputationUpdates: ReputationUpdate[] = [{ device, kind: 'voted' }];
  const decider = deciding.trusted ? 'a trusted device' : 'another device';
  if (deciding.right) reputationUpdates.push({ device, kind: deciding.trusted ? 'audited' : 'agreed' });
  else reputationUpdates.push({ device, kind: 'strike', why: `one of its completions does not match the model: ${deciding.why}` });
  for (const { auditor, trusted, right } of opinions) {
    if (right !== deciding.right && !trusted)
      reputationUpdates.push(
        { device: auditor, kind: 'voted' },
        { device: auditor, kind: 'strike', why: 'other devices did not confirm its audit' },
      );
  }
  const why = `${decider} computed it again: ${deciding.doubt ?? deciding.why}`;
  // The last device's own part is correct.
  if (deciding.right && deciding.doubt !== undefined) return { verdict: 'disputed', why, reputationUpdates };
  return { verdict: deciding.right ? 'right' : 'wrong', why, reputationUpdates };
}

/** The verdict when no other device can be asked. */
export function disputed(opinions: readonly AuditorFinding[]): Judgement {
  return { verdict: 'disputed', why: whyNoMoreAgree(opinions), reputationUpdates: [] };
}

/** Why no more devices agree, when no other device can be asked. */
export function whyNoMoreAgree(opinions: readonly AuditorFinding[]): string {
  const against = opinions.find(({ right }) => !right);
  const nobody = 'no other device could recompute it';
  return against === undefined ? nobody : `one device reports: ${against.why}; ${nobody}`;
}

/** Returns the finding that most auditors share, if at least two agree. */
function majority(opinions: readonly AuditorFinding[]): AuditorFinding | undefined {
  if (opinions.length < 2) return undefined;
  const right = opinions.filter((opinion) => opinion.right);
  const wrong = opinions.filter((opinion) => !opinion.right);
  if (right.length === wrong.length) return undefined;
  return right.length > wrong.length ? right[0] : wrong[0];
}
