import type { Submission } from '#contract/jobs/job-spec.ts';
import { GridError } from '#runtime/errors.ts';

/** A coordinator up to version 0.3.0 refuses the field `upload`. The job is then submitted without it, after `uploadRest`. */
export async function sendWithUpload<T>(
  { upload, ...others }: Submission,
  send: (submission: Submission) => Promise<T>,
  uploadRest: () => Promise<void>,
): Promise<T> {
  if (upload === undefined) return send(others);
  try {
    return await send({ ...others, upload });
  } catch (error) {
    const isRefused = error instanceof GridError && ['BAD_SPEC', 'BAD_REQUEST'].includes(error.code);
    if (!isRefused || !/\bupload\b/.test(`${error.path} ${error.message}`)) throw error;
    await uploadRest();
    return send(others);
  }
}
