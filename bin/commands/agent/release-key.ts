import { GridError } from '#runtime/errors.ts';
import { isAdmissibleKey } from '#runtime/identity/signature-rules.ts';

/** Checks the value of `--updates`. @throws GridError BAD_CONFIGURATION */
export function checkReleaseKey(text: string | undefined): void {
  if (text === undefined || isAdmissibleKey(text)) return;
  const fix = 'give the public key that `corpgrid release key` prints';
  throw new GridError('BAD_CONFIGURATION', `${JSON.stringify(text)} is not a release key`, { path: '--updates', fix });
}
