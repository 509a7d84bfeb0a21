import { readCapabilities } from '#agent/capabilities.ts';
import type { Capabilities } from '#contract/agent/agent-link.ts';

type Options = Parameters<typeof readCapabilities>[0];

/** This machine's capabilities for an agent that runs one WebAssembly shard at a time and serves no models. `more` overrides them. */
export function plainCapabilities(more: Partial<Options> = {}): Capabilities {
  return readCapabilities({ version: '0.0.0', slots: 1, kinds: ['wasm'], models: [], takesModels: false, sequences: 1, gpus: [], ...more });
}
