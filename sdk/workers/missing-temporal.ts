/** conda-forge builds Node without `Temporal`, so a module that runs on its author's machine can fail in the default environment. */
export function withTemporalAdvice(text: string): string {
  const cause = `this build of Node ${process.versions.node} lacks it, as those of conda-forge do`;
  return text.replace(/Temporal is not defined(?!, because)/, `$&, because ${cause}: import it from the package temporal-polyfill`);
}
