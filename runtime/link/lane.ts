/**
 * A link carries two streams of messages. Each has its own order, numbering and credit, and there is no order between them.
 *
 * - `control`: small, urgent messages. They go before everything in the other lane, and have their own window.
 * - `data`: all others, including bodies of up to 8 MiB.
 */
export type Lane = 'control' | 'data';

/** In the order of the wire's lane numbers, which is also the order of precedence. */
export const LANES: readonly Lane[] = ['control', 'data'];

/** How far the receiver of one lane has got. A resume starts from here. */
export interface LanePosition {
  /** Number of the last message that arrived whole. */
  readonly seen: number;
  /** The number of the last message that the application has consumed, along with all earlier ones. At most `seen`. */
  readonly consumed: number;
  /** The bytes received of message `seen + 1`. It is not 0 if the connection broke during a large message. */
  readonly partial: number;
}

/** How much the receiver of a lane accepts beyond what it has consumed. */
export interface LaneWindow {
  readonly bytes: number;
  readonly messages: number;
}

export type PerLane<T> = { readonly [L in Lane]: T };

export const START: LanePosition = { seen: 0, consumed: 0, partial: 0 };
/** Where a new session starts. */
export const BEGINNING: PerLane<LanePosition> = { control: START, data: START };
