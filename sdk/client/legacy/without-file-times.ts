import { GridError } from '#runtime/errors.ts';

/**
 * A coordinator up to data format 3 refuses the field `fileTimes`. The request is then repeated without it, and all files get the same
 * time.
 */
export async function sendWithFileTimes<Fields extends { readonly fileTimes?: unknown }, T>(
  fields: Fields,
  send: (fields: Fields) => Promise<T>,
): Promise<T> {
  try {
    return await send(fields);
  } catch (error) {
    const isRefused = error instanceof GridError && ['BAD_SPEC', 'BAD_REQUEST'].includes(error.code);
    if (fields.fileTimes === undefined || !isRefused || !`${error.path} ${error.message}`.includes('fileTimes')) throw error;
    const { fileTimes: _fileTimes, ...others } = fields;
    return send(others as Fields);
  }
}
