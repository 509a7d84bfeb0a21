import { type Remote, wrap } from 'comlink';

import { GridProblem } from '../live/problem.ts';
import type { Outcome } from './outcome.ts';

/** The page's handle on a Web Worker that reads and uploads files. */
export class UploadTask<Api> {
  readonly #worker: Worker;
  readonly #remote: Remote<Api>;
  readonly #ended = Promise.withResolvers<never>();

  constructor(worker: Worker) {
    this.#worker = worker;
    this.#remote = wrap<Api>(worker);
    this.#ended.promise.catch(() => {});
    const problem = {
      code: 'INTERNAL',
      message: 'This page could not load its upload code.',
      fix: 'Check the connection, or reload the page.',
    };
    worker.addEventListener('error', () => this.#ended.reject(new GridProblem(problem)));
  }

  /** `nameOf` names the field of an error for the user. @throws GridProblem, or an AbortError after `close` */
  async call<T>(method: (remote: Remote<Api>) => Promise<Outcome<T>>, nameOf = (path: string): string => path): Promise<T> {
    const outcome = await Promise.race([method(this.#remote), this.#ended.promise]);
    if ('value' in outcome) return outcome.value;
    const { path, message } = outcome.problem;
    throw new GridProblem({
      ...outcome.problem,
      message: path === undefined || message.startsWith(path) ? message : `${nameOf(path)}: ${message}`,
    });
  }

  close(): void {
    this.#worker.terminate();
    this.#ended.reject(new DOMException('the upload was cancelled', 'AbortError'));
  }
}

export function isCancellation(error: unknown): boolean {
  return error instanceof DOMException && error.name === 'AbortError';
}
