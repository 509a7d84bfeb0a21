import { z } from 'zod';

/** A model's trial: the checks that the first machine to load it runs, to find out which of its features work. */

/** The result of one check. A model gets only the checks that apply to it. */
export const TrialResult = z.strictObject({
  check: z.enum(['load', 'answer', 'stop', 'tools', 'efforts', 'images']),
  works: z.boolean(),
  /** How the checked feature works, or why it does not. */
  detail: z.string().max(2_000).optional(),
});
export type TrialResult = z.infer<typeof TrialResult>;

export interface ModelTrial {
  /** The name of the device that ran it. */
  readonly device: string;
  readonly results: readonly TrialResult[];
  /** More results will follow. */
  readonly isRunning?: true;
}

/** Precedes the engine's own message in the reason of a failed load. */
export const ENGINE_REFUSES = 'the engine cannot load the file';

const OTHER_FILE_FIX =
  'remove the model, and pull its publisher’s safetensors or a GGUF file made for llama.cpp; some of Ollama’s files load only in Ollama';
const NEWER_SERVER_FIX =
  'if no build knows the model, update CorpGrid, or give one machine a newer one with `corpgrid agent --llama-server PATH`, which also runs that machine’s text, without receipts';

const WORDS: Readonly<Record<TrialResult['check'], readonly [works: string, fails: string]>> = {
  load: ['loads', 'does not load'],
  answer: ['answers', 'does not answer'],
  stop: ['stops', 'did not stop'],
  tools: ['takes tools', 'takes no tools'],
  efforts: ['has reasoning efforts', 'fails with a reasoning effort'],
  images: ['reads images', 'reads no images'],
};

/** The fix for a failure whose cause is the model's file; undefined for any other. */
export function fileFixOf(reason: string): string | undefined {
  return reason.includes(ENGINE_REFUSES) ? OTHER_FILE_FIX : undefined;
}

/** Undefined if the check has not run. */
export function hasPassed(trial: ModelTrial | null | undefined, check: TrialResult['check']): boolean | undefined {
  return trial?.results.find((result) => result.check === check)?.works;
}

/** As in "loads, answers, has reasoning efforts (low, high)". */
export function whatWorks({ results }: ModelTrial): string {
  return results.flatMap(({ check, works, detail }) => (works ? WORDS[check][0] + (detail ? ` (${detail})` : '') : [])).join(', ');
}

/** The failed checks. With `isFatal`, the cause is the model, and not that device. */
export function problemsOf(model: string, { device, results }: ModelTrial): { message: string; fix: string; isFatal: boolean }[] {
  const template = `if its chat template is wrong, replace it with \`corpgrid models set ${model} --template FILE\``;
  const machine = `check ${device} with \`corpgrid doctor\`, and then run \`corpgrid models load ${model}\``;
  return results
    .filter(({ works }) => !works)
    .map(({ check, detail = '' }) => {
      const isFatal = (check === 'load' && detail.includes(ENGINE_REFUSES)) || check === 'answer';
      const fix = check === 'load' ? (fileFixOf(detail) ?? machine) : check === 'images' ? NEWER_SERVER_FIX : template;
      const message = `model ${model} ${WORDS[check][1]} on ${device}: ${detail}`;
      return { message, fix: check === 'answer' ? `${fix}; otherwise ${OTHER_FILE_FIX}` : fix, isFatal };
    });
}
