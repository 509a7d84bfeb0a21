import type { LogStream } from '#contract/agent/attempt-report.ts';

import type { GridApi } from '../client/grid-api.ts';
import { printable } from './read-reply.ts';

export type Output = (stream: LogStream, text: string) => void;

/** Shows the log of one job as it grows. */
export class WorkerOutput {
  readonly #client: Pick<GridApi, 'logs'>;
  readonly #job: string;
  readonly #output: Output;
  readonly #decoders = { stdout: new TextDecoder(), stderr: new TextDecoder() };
  #after = '';
  #last: Promise<void> = Promise.resolve();
  #next: Promise<void> | null = null;

  constructor(client: Pick<GridApi, 'logs'>, job: string, output: Output) {
    this.#client = client;
    this.#job = job;
    this.#output = output;
  }

  /** Shows what is new. Concurrent callers share one read. Never rejects: the next call continues after an outage. */
  show(): Promise<void> {
    this.#next ??= this.#last.then(() => {
      this.#next = null;
      return (this.#last = this.#read().catch(() => undefined));
    });
    return this.#next;
  }

  async #read(): Promise<void> {
    for (;;) {
      const { entries, next } = await this.#client.logs(this.#job, { order: 'arrival', after: this.#after });
      if (entries.length === 0) return;
      this.#after = next;
      for (const { stream, base64 } of entries) {
        this.#output(stream, printable(this.#decoders[stream].decode(Buffer.from(base64, 'base64'), { stream: true })));
      }
    }
  }
}
