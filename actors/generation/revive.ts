import type { DeviceRef } from '#actors/device/device.protocol.ts';
import type { FromAgent } from '#contract/agent/agent-link.ts';
import type { WorkScope } from '#contract/pools/pool-rules.ts';

import type { GenerationRef } from './generation.protocol.ts';

export interface FoundGeneration {
  readonly message: Extract<FromAgent, { type: 'reattached' }>;
  readonly device: string;
  readonly ref: DeviceRef;
  /** Whether the device may still have this work. */
  readonly allows: (scope: WorkScope) => boolean;
}

/** Resumes a completion that an agent still has from a coordinator that is gone. Null if it is no longer wanted, or is not authentic. */
export type Revive = (found: FoundGeneration) => { readonly owner: GenerationRef; readonly scope: WorkScope } | null;
