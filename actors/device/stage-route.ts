import { BadFrame, MAX_BYTES_IN_FLIGHT, MAX_FRAME_BYTES, routeOf } from '#contract/inference/stage-frame.ts';

import type { DeviceRef } from './device.protocol.ts';

/** A head sends one more batch, of at most half the limit, while it is just below the limit. */
const MAX_HEAD_BYTES = 1.5 * MAX_BYTES_IN_FLIGHT + MAX_FRAME_BYTES;

/**
 * A stage's place in the current route. A stage answers each frame with one of the same size, so the coordinator can enforce the head's flow
 * control: the head may be ahead of its input by a fixed amount, and no other stage may be ahead at all. That bounds all buffers of the ring.
 */
export class StageRoute {
  readonly number: number;
  readonly next: DeviceRef;
  readonly #lead: number;
  /** Bytes that were sent to the stage, minus those that it has sent. */
  #balance = 0;

  constructor(number: number, next: DeviceRef, isHead: boolean) {
    this.number = number;
    this.next = next;
    this.#lead = isHead ? MAX_HEAD_BYTES : 0;
  }

  get owesFrames(): boolean {
    return this.#balance > 0;
  }

  sentToStage(frame: Uint8Array): void {
    this.#balance += frame.length;
  }

  /** Whether a frame from the stage is to be forwarded; one of an earlier route is not. @throws BadFrame if the stage is faulty */
  admits(frame: Uint8Array): boolean {
    const route = routeOf(frame);
    if (route < this.number) return false;
    if (route > this.number) throw new BadFrame(`it belongs to route ${route}, and the current route is ${this.number}`);
    this.#balance -= frame.length;
    if (this.#balance < -this.#lead) throw new BadFrame('it exceeds the flow control window');
    return true;
  }
}
