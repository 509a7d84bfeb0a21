import type { Transfer } from '#agent/bundle/transfer.ts';
import { describeUpload, uploadFile } from '#agent/bundle/upload-file.ts';
import type { FailedFilesOffer } from '#contract/agent/agent-link.ts';
import type { Fence, ObjectRef, SignedRequest } from '#contract/primitives.ts';

/** The report of the failure waits for the upload, so it must not wait long for a coordinator that does not reply. */
const REPLY_MS = 20_000;

/** Uploads the declared outputs that a failed attempt left: offered ──▶ uploading ──▶ stored. */
export class FailedFilesUpload {
  readonly #fence: Fence;
  readonly #transfer: Transfer;
  readonly #send: (offer: FailedFilesOffer) => void;
  #offered: { readonly files: ObjectRef; readonly reply: (put: SignedRequest | null) => void } | null = null;

  constructor(fence: Fence, transfer: Transfer, send: (offer: FailedFilesOffer) => void) {
    this.#fence = fence;
    this.#transfer = transfer;
    this.#send = send;
  }

  /** Resolves to the stored object. @throws if the grid does not reply or the upload fails */
  async store(file: string): Promise<ObjectRef> {
    const files = await describeUpload(file, this.#transfer);
    const { promise, resolve, reject } = Promise.withResolvers<SignedRequest | null>();
    this.#offered = { files, reply: resolve };
    this.#transfer.after(REPLY_MS, () => reject(new Error('the grid did not reply to the offer')));
    this.offer();
    const put = await promise.finally(() => (this.#offered = null));
    if (put !== null) await uploadFile(file, put, this.#transfer);
    return files;
  }

  /** Sends the offer if it has no reply yet. A new session calls this again. */
  offer(): void {
    if (this.#offered !== null) this.#send({ type: 'offerFailedFiles', fence: this.#fence, files: this.#offered.files });
  }

  /** `put` is null if the store already has the object. */
  receivePermission(sha256: string, put: SignedRequest | null): void {
    if (this.#offered?.files.sha256 === sha256) this.#offered.reply(put);
  }
}
