import type { Transfer } from '#agent/bundle/transfer.ts';
import { uploadFile } from '#agent/bundle/upload-file.ts';
import type { CheckpointMessage } from '#contract/agent/agent-link.ts';
import type { MissingObjects } from '#contract/exec/workspace.ts';
import type { ByteFile } from '#contract/gguf/gguf-writer.ts';
import type { Fence, ObjectRef } from '#contract/primitives.ts';

/** An offer is repeated until it has a reply, so a save outlasts an outage of the link or the coordinator. */
const REPEAT_MS = 3_000;
const MAX_UNANSWERED_OFFERS = 200;

/** Uploads the saves of one attempt, one at a time: offered ──▶ uploading what is missing ──▶ offered ──nothing is missing──▶ stored. */
export class WorkspaceUpload {
  readonly #fence: Fence;
  readonly #transfer: Transfer;
  readonly #send: (message: CheckpointMessage) => void;
  #steps = 0;
  #offered: { readonly sha256: string; readonly reply: (missing: MissingObjects) => void } | undefined;

  constructor(fence: Fence, transfer: Transfer, send: (message: CheckpointMessage) => void) {
    this.#fence = fence;
    this.#transfer = transfer;
    this.#send = send;
  }

  /** Resolves to the objects that neither the grid nor `contents` has. If there are none, the save is durable. */
  async store(list: ObjectRef, parts: ObjectRef[], contents: ReadonlyMap<string, ByteFile>, signal: AbortSignal): Promise<string[]> {
    const message = { type: 'checkpoint', fence: this.#fence, checkpoint: list, steps: (this.#steps += 1) } as const;
    for (let unanswered = 0; unanswered < MAX_UNANSWERED_OFFERS;) {
      signal.throwIfAborted();
      const missing = await this.#offer({ ...message, event: 'offered', parts }, signal);
      unanswered = missing === null ? unanswered + 1 : 0;
      if (missing?.length === 0) {
        this.#send({ ...message, event: 'stored' });
        return [];
      }
      for (const { sha256, put } of missing ?? []) {
        const content = contents.get(sha256);
        if (content === undefined) return parts.flatMap((part) => (contents.has(part.sha256) ? [] : part.sha256));
        await uploadFile(content, put, { ...this.#transfer, signal });
      }
    }
    throw new Error('the grid did not reply');
  }

  receive(sha256: string, missing: MissingObjects): void {
    if (this.#offered?.sha256 === sha256) this.#offered.reply(missing);
  }

  #offer(message: CheckpointMessage, signal: AbortSignal): Promise<MissingObjects | null> {
    const { promise, resolve } = Promise.withResolvers<MissingObjects | null>();
    const giveUp = (): void => resolve(null);
    this.#offered = { sha256: message.checkpoint.sha256, reply: resolve };
    this.#transfer.after(REPEAT_MS, giveUp);
    signal.addEventListener('abort', giveUp);
    this.#send(message);
    return promise.finally(() => signal.removeEventListener('abort', giveUp));
  }
}
