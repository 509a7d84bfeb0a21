/** The downloads of a running job's outputs. Two pages of them overlap, so that the link stays busy while the next page is requested. */
export class EarlyDownloads {
  /** Resolves when all downloads so far have ended. */
  ended: Promise<unknown> = Promise.resolve();

  /** Takes a download that never rejects, and waits for the earlier ones. */
  async add(download: Promise<void> | undefined): Promise<void> {
    const earlier = this.ended;
    this.ended = earlier.then(() => download);
    await earlier;
  }
}
