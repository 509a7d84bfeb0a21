import type { ToAgent } from '#contract/agent/agent-link.ts';
import type { UpdateMessage, UpdateProgress, UpdateRequest, UpdateStateMessage } from '#contract/agent/agent-update.ts';

export type UpdateOrder = UpdateRequest & Pick<UpdateMessage, 'package'>;

export interface UpdateEffects {
  readonly command: (message: ToAgent) => void;
  /** `drains` has changed. */
  readonly drainChanged: (graceSeconds: number | undefined) => void;
  /** The agent has refused this package, or was told to start it. */
  readonly tried: (release: string) => void;
}

/**
 * The update of one session's agent:
 *
 *   downloading ──staged──▶ draining ──nothing is left──▶ restarting (the agent ends the session)
 *
 * The agent's report of a failure leads to `failed` from every state. The drain belongs to the session and is not stored, so the device
 * accepts work in its next session whatever has happened to the coordinator or to the client that ordered the update.
 */
export class DeviceUpdate {
  readonly #effects: UpdateEffects;
  #progress: UpdateProgress | undefined;
  #graceSeconds: number | undefined;
  #release = '';

  constructor(effects: UpdateEffects) {
    this.#effects = effects;
  }

  get progress(): UpdateProgress | undefined {
    return this.#progress;
  }

  get graceSeconds(): number | undefined {
    return this.#graceSeconds;
  }

  get drains(): boolean {
    return this.#progress?.state === 'draining' || this.#progress?.state === 'restarting';
  }

  /** Returns false if an update to another release is in progress. */
  start({ graceSeconds, ...order }: UpdateOrder): boolean {
    if (this.#progress !== undefined && this.#progress.state !== 'failed') return this.#release === order.package.sha256;
    this.#release = order.package.sha256;
    this.#progress = { id: order.id, state: 'downloading' };
    this.#graceSeconds = graceSeconds;
    this.#effects.command({ type: 'update', ...order });
    return true;
  }

  reported({ id, state, reason = 'the agent reported no reason' }: UpdateStateMessage): void {
    if (this.#progress?.id !== id) return;
    const drained = this.drains;
    if (state === 'failed') {
      this.#progress = { id, state, reason };
      this.#effects.tried(this.#release);
    } else if (this.#progress.state === 'downloading') this.#progress = { id, state: 'draining' };
    if (this.drains !== drained) this.#effects.drainChanged(this.#graceSeconds);
  }

  /** The device runs no attempt and no completion, and all its votes are settled. */
  drained(): void {
    if (this.#progress?.state !== 'draining') return;
    const { id } = this.#progress;
    this.#progress = { id, state: 'restarting' };
    this.#effects.command({ type: 'restart', id });
    this.#effects.tried(this.#release);
  }
}
