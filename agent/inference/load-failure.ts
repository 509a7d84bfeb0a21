import { ENGINE_REFUSES } from '#contract/inference/model-trial.ts';

import { GPU_ERROR } from './engine-crash.ts';

const CAUSE =
  /(?:error loading model|failed to (?:initialize the context|apply lora adapter)|clip_init: failed to load model '.*?'): (.+)|(GGML_ASSERT.+)/;
const MACHINE_FAULT = /alloc|memory|buffer|backend|device|mmap|failed to open|read error|vk::/i;

/** The cause of a failed load, if this line of llama.cpp's log states it. Its functions only report that they have failed. */
export function loadFailureIn(line: string): string | undefined {
  const [, error, assertion = GPU_ERROR.exec(line)?.[0]] = CAUSE.exec(line) ?? [];
  const cause = (error ?? assertion)?.trim().slice(0, 500);
  if (cause === undefined) return undefined;
  return `${MACHINE_FAULT.test(cause) || assertion !== undefined || line.includes('the context') ? 'the engine failed' : ENGINE_REFUSES}: ${cause}`;
}
