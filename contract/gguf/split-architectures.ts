import type { GgufHeader } from './gguf-header.ts';
import type { LayerLayout, ModelLayout } from './model-layout.ts';

/**
 * The architectures that may be split across machines, and where. A wrong cut usually gives plausible but wrong logits, so every entry is
 * compared with the unsplit model in tests/integration/inference/split-logits.slow.test.ts. See docs/internals/extending.md.
 */

export interface SplitRule {
  /** A cut must be a multiple of this, because the engine derives a layer's behaviour from its number. */
  readonly period?: number;
  /** Numbers of layers from which the engine infers another variant of the architecture. */
  readonly excludedLengths?: readonly number[];
  /** The engine multiplies token embeddings by the square root of their width, but not rows that it is given. */
  readonly scalesEmbeddings?: true;
  /** The engine aborts on a batch of rows, so a stage computes dummy tokens and overwrites their embeddings. */
  readonly overwritesEmbeddings?: true;
  /** Why this model of the architecture cannot be split, if so. */
  readonly refusal?: (layout: ModelLayout) => string | undefined;
}

const DEEPSEEK: SplitRule = { excludedLengths: [26, 27, 48] };

export const SPLIT_ARCHITECTURES = {
  llama: {},
  llama4: {
    period: 4,
    refusal: ({ layers }) =>
      layers.some(({ window }) => window > 0) ? undefined : 'its position encoding depends on the number of layers',
  },
  qwen2: {},
  qwen2moe: {},
  qwen2vl: {},
  qwen3: {},
  qwen3moe: {},
  qwen3vl: {},
  qwen3vlmoe: {},
  qwen3next: {},
  qwen35: {},
  qwen35moe: {},
  mistral3: {},
  mistral4: DEEPSEEK,
  deepseek2: DEEPSEEK,
  glm4: { overwritesEmbeddings: true },
  glm4moe: { overwritesEmbeddings: true },
  'gpt-oss': {},
  gemma3: {
    scalesEmbeddings: true,
    refusal: ({ layers }) =>
      layers.length >= 62 ? 'the engine infers the attention scale of Gemma 3 27B from the number of layers' : undefined,
  },
  gemma4: { scalesEmbeddings: true },
  phi3: {},
  'minimax-m2': {},
  seed_oss: {},
} as const satisfies Record<string, SplitRule>;

export type SplitArchitecture = keyof typeof SPLIT_ARCHITECTURES;

export function splitRuleOf(architecture: string): SplitRule | undefined {
  return Object.hasOwn(SPLIT_ARCHITECTURES, architecture) ? SPLIT_ARCHITECTURES[architecture as SplitArchitecture] : undefined;
}

/** The layers from `from` up to `to`, which is excluded. */
export interface LayerRange {
  readonly from: number;
  readonly to: number;
}

export interface CutPoints {
  /** The number of layers that the engine computes. The last stage ends here. */
  readonly layers: number;
  /** The layers at which a second or later stage may begin, ascending. Never empty. */
  readonly cuts: readonly number[];
  /** No stage may have one of these numbers of layers. */
  readonly excludedLengths: readonly number[];
}

/** Where a model may be cut, or why it may not. The reason continues the sentence "The model cannot be split: ". */
export function cutPointsOf(header: Pick<GgufHeader, 'architecture' | 'purpose' | 'layout'>): CutPoints | { readonly reason: string } {
  const { architecture, purpose, layout } = header;
  const rule = splitRuleOf(architecture);
  if (rule === undefined) return { reason: `its architecture, ${architecture}, is not among those verified for splitting` };
  if (purpose !== undefined && purpose !== 'text') return { reason: 'only models that generate text are split' };
  if (layout === undefined || layout === null) return { reason: 'its header does not describe its layers' };
  if (layout.hasPerLayerInputs === true) return { reason: 'each of its layers reads its own token embeddings' };
  const layers = layout.layers.slice(0, layout.layers.length - (layout.predictionLayers ?? 0));
  if (layers.some(({ cachedValues, stateValues }) => cachedValues === 0 && stateValues === 0))
    return { reason: 'some of its layers use the KV cache of others' };
  const reason = rule.refusal?.(layout);
  if (reason !== undefined) return { reason };
  const cuts = patternEnds(layers).filter((cut) => cut % (rule.period ?? 1) === 0);
  if (cuts.length === 0) return { reason: 'it has too few layers' };
  return { layers: layers.length, cuts, excludedLengths: rule.excludedLengths ?? [] };
}

/** Whether a stage may have exactly these layers. */
export function allowsSlice({ layers, cuts, excludedLengths }: CutPoints, { from, to }: LayerRange): boolean {
  if (from === 0 && to === layers) return true;
  return from < to && (from === 0 || cuts.includes(from)) && (to === layers || cuts.includes(to)) && !excludedLengths.includes(to - from);
}

/**
 * In a model that mixes full attention with sliding windows or recurrent layers, a cut follows a layer with full attention and leaves
 * both kinds of layers on either side. That keeps the pattern of the layer numbers, and gives all stages the same kinds of cache.
 */
function patternEnds(layers: readonly LayerLayout[]): number[] {
  const isFull = layers.map(({ window, stateValues }) => window === 0 && stateValues === 0);
  const inner = layers.map((_, layer) => layer).slice(1);
  if (!isFull.includes(false)) return inner;
  const firstOther = isFull.indexOf(false);
  const lastFull = isFull.lastIndexOf(true);
  return inner.filter((cut) => isFull[cut - 1] === true && isFull[cut] === false && firstOther < cut && cut < lastFull);
}
