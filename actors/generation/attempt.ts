import type { SeenAnswer } from '#actors/audit/answers.protocol.ts';
import type { DeviceRef } from '#actors/device/device.protocol.ts';
import type { ModelPoolRef } from '#actors/model-pool/model-pool.protocol.ts';

import { AttemptSpeed } from './attempt-speed.ts';
import { TextBuffer } from './text-buffer.ts';
import type { TokenLog } from './token-log.ts';

/** One device's part of a generation. */
export interface GenerationAttempt {
  readonly id: string;
  readonly began: number;
  readonly device: string;
  readonly ref: DeviceRef;
  readonly unwatch: () => void;
  /** The pool that granted the slot, and to which it is released. */
  readonly pool: ModelPoolRef;
  /** The generation moves as soon as another replica is found: any replica, or one on a machine that its user does not need. */
  leaving: false | 'for any' | 'for idle';
  /** The position in the token log at which the attempt started. */
  readonly tokensFrom: number;
  readonly textFrom: number;
  readonly output: TextBuffer;
  readonly speed: AttemptSpeed;
  /** For a task: the number of results that the attempt has computed. */
  values: number;
  /** The number of reports received from the attempt. */
  reports: number;
}

export function newAttempt(
  start: Omit<GenerationAttempt, 'leaving' | 'output' | 'speed' | 'values' | 'reports'>,
  now: number,
): GenerationAttempt {
  return { ...start, leaving: false, output: new TextBuffer(), speed: new AttemptSpeed(now), values: 0, reports: 0 };
}

/** What the coordinator saw of the attempt, which its device's statement must match. */
export function seenOf(
  { id, began, device, tokensFrom, textFrom, output }: GenerationAttempt,
  { tokens, earlierText }: TokenLog,
): Pick<SeenAnswer, 'attempt' | 'began' | 'device' | 'tokens' | 'text' | 'textBefore' | 'tokensFrom' | 'textFrom'> {
  // Once the attempt is released, the log has its text too.
  return { attempt: id, began, device, tokens, text: output.text, textBefore: earlierText.slice(0, textFrom), tokensFrom, textFrom };
}
