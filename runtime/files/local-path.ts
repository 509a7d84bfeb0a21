import { GridError } from '../errors.ts';
import { URL_FIX, urlProblem } from './relative-path.ts';

/** Keeps `s3://bucket` from becoming the folder `s3:`. The error omits the URL, which may hold a password. @throws GridError BAD_REQUEST */
export function refuseUrl(given: unknown, field: string): void {
  const problem = typeof given === 'string' ? urlProblem(given) : null;
  if (problem !== null) throw new GridError('BAD_REQUEST', problem, { path: field, fix: URL_FIX });
}
