import { BadFrame, MAX_BYTES_IN_FLIGHT, MAX_FRAME_BYTES, routeOf } from '#contract/inference/stage-frame.ts';

import type { DeviceRef } from '../device.protocol.ts';
import type { StageEvent } from './stage.protocol.ts';

/** The head (last stage) of a split model may send one more batch, of up to half of MAX_BYTES_IN_FLIGHT, just below that limit. */
const MAX_HEAD_BYTES = 1.5 * MAX_BYTES_IN_FLIGHT + MAX_FRAME_BYTES;
/** A head has at most 17 batches in flight. Each has one frame that may be small, and its other frames are more than half full. */
export const MAX_HEAD_FRAMES = 256;

/**
 * A stage's place in the current route, the ring of stages through which frames of hidden states pass. A stage answers each frame with one
 * of the same size, so the coordinator can enforce the head's flow control: the head may be ahead of its input by a fixed amount, and no
 * other stage may be ahead at all. That bounds all buffers of the ring. Frames are counted as well as bytes, because the queues of the next
 * device are limited by their number of messages.
 */
export class StageRoute {
  readonly number: number;
  readonly next: DeviceRef;
  readonly #isHead: boolean;
  /** The bytes sent to the stage, minus the bytes received from it. */
  #bytes = 0;
  #frames = 0;

  constructor(number: number, next: DeviceRef, isHead: boolean) {
    this.number = number;
    this.next = next;
    this.#isHead = isHead;
  }

  get owesFrames(): boolean {
    return this.#bytes > 0;
  }

  sentToStage(frame: Uint8Array): void {
    this.#bytes += frame.length;
    this.#frames += 1;
  }

  /** Whether a frame from the stage is to be forwarded; one of an earlier route is not. @throws BadFrame if the stage is faulty */
  admits(frame: Uint8Array): boolean {
    const route = routeOf(frame);
    if (route < this.number) return false;
    if (route > this.number) throw new BadFrame(`it belongs to route ${route}, and the current route is ${this.number}`);
    this.#bytes -= frame.length;
    this.#frames -= 1;
    const [maxBytes, maxFrames] = this.#isHead ? [MAX_HEAD_BYTES, MAX_HEAD_FRAMES] : [0, 0];
    if (-this.#bytes > maxBytes || -this.#frames > maxFrames) throw new BadFrame('it exceeds the flow control window');
    return true;
  }

  /** Whether the stage can have observed this failure. The pipeline blames another stage for it. */
  admitsFailure({ route, code }: Pick<Extract<StageEvent, { type: 'routeFailed' }>, 'route' | 'code'>): boolean {
    return route === this.number && (code === 'BAD_FRAME' || this.#isHead);
  }
}
