/**
 * Python clients up to data format 3 send a worker that starts only on Linux, whatever systems the job allows. Later ones add the argument
 * `portable`.
 */
export function isLinuxOnlyWorker(run: string | readonly string[] | undefined): boolean {
  return run?.[2] === 'corpgrid._worker' && run[3] !== 'portable';
}
