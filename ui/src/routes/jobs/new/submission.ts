import { proxy } from 'comlink';

import { bytes } from '../../../parts/format.ts';
import type { DroppedFile } from '../../../platform/mounted-files.ts';
import type { JobRequest, PackSummary, ScheduleOrder, Submitter } from '../../../worker/submit.worker.ts';
import { UploadTask } from '../../../worker/upload-task.ts';
import { fieldName } from './field-names.ts';

/** One request on its way to the grid. It is packed once, and `submit` may be repeated after a failure. */
export class Submission extends UploadTask<Submitter> {
  readonly #onStep: (step: string) => void;

  /** `onStep` receives the progress as text. */
  constructor(onStep: (step: string) => void) {
    super(new Worker(new URL('../../../worker/submit.worker.ts', import.meta.url), { type: 'module' }));
    this.#onStep = onStep;
  }

  pack(formId: string, request: JobRequest, files: readonly DroppedFile[], key: string, isScheduled: boolean): Promise<PackSummary> {
    return this.call((remote) => remote.pack(formId, request, files, key, proxy(this.#onStep), isScheduled), fieldName);
  }

  /** Resolves to the ids of the jobs. */
  submit(key: string, schedule?: ScheduleOrder): Promise<string[]> {
    const onBytes = (sent: number, total: number): void => this.#onStep(`uploading: ${bytes(sent)} of ${bytes(total)}`);
    return this.call((remote) => remote.submit(key, proxy(onBytes), schedule));
  }
}
