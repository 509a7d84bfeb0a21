/** The downloads of a running job's outputs. Two pages of them overlap, so that the link stays busy while the next page is requested. */
export class EarlyDownloads {
  /** Resolves when all downloads so far have ended. */
  ended: Promise<unknown> = Promise.resolve();
  /** The signal for the downloads. */
  readonly signal: AbortSignal;
  readonly #stopped = new AbortController();

  constructor(signal: AbortSignal) {
    this.signal = AbortSignal.any([signal, this.#stopped.signal]);
  }

  /** Ends the downloads, so that an error does not wait for them. */
  async stop(): Promise<void> {
    this.#stopped.abort();
    await this.ended;
  }

  /** Takes a download that never rejects, and waits for the earlier ones. */
  async add(download: Promise<void> | undefined): Promise<void> {
    const earlier = this.ended;
    this.ended = earlier.then(() => download);
    await earlier;
  }
}
