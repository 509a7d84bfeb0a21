import { readCapabilities } from '#agent/telemetry/capabilities.ts';
import type { Capabilities } from '#contract/agent/agent-link.ts';

type Options = Parameters<typeof readCapabilities>[0];

/** What an agent says of this machine that runs one WebAssembly shard at a time and serves nothing, unless told otherwise. */
export function plainCapabilities(more: Partial<Options> = {}): Capabilities {
  return readCapabilities({ version: '0.0.0', slots: 1, kinds: ['wasm'], models: [], takesModels: false, sequences: 1, gpus: [], ...more });
}
