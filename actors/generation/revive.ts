import type { DeviceRef } from '#actors/device/device.protocol.ts';
import type { FromAgent } from '#contract/agent/agent-link.ts';

import type { GenerationRef } from './generation.protocol.ts';

export interface FoundGeneration {
  readonly message: Extract<FromAgent, { type: 'reattached' }>;
  readonly device: string;
  readonly ref: DeviceRef;
}

/** Resumes a completion that an agent still has from a coordinator that is gone. Null if it is no longer wanted, or is not authentic. */
export type Revive = (found: FoundGeneration) => GenerationRef | null;
