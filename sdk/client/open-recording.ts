import { openAsBlob } from 'node:fs';
import { access, constants, stat } from 'node:fs/promises';

import { sizeText } from '#contract/data/size-text.ts';
import { MAX_RECORDING_BYTES } from '#contract/speech/transcript.ts';
import { GridError, messageOf } from '#runtime/errors.ts';
import { refuseUrl } from '#runtime/files/local-path.ts';

/** A file that is read while it is uploaded. @throws GridError NOT_FOUND, BAD_REQUEST, TOO_LARGE */
export async function openRecording(file: string | URL): Promise<Blob> {
  refuseUrl(file, 'file');
  const stats = await access(file, constants.R_OK)
    .then(() => stat(file))
    .catch((cause: unknown) => {
      const isMissing = (cause as NodeJS.ErrnoException).code === 'ENOENT';
      const message = isMissing ? `there is no file ${String(file)}` : `the file cannot be read: ${messageOf(cause)}`;
      throw new GridError('NOT_FOUND', message, { fix: 'check its path', cause });
    });
  if (!stats.isFile()) throw new GridError('BAD_REQUEST', 'it is not a regular file', { fix: 'name audio or video files' });
  if (stats.size <= MAX_RECORDING_BYTES) return openAsBlob(file);
  const fix = 'compress it, or take its audio track: `ffmpeg -i FILE -vn -ac 1 audio.ogg`';
  throw new GridError('TOO_LARGE', `the file is larger than the limit of ${sizeText(MAX_RECORDING_BYTES)}`, { fix });
}
