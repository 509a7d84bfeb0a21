import { existsSync } from 'node:fs';
import path from 'node:path';

/** The shared libraries of this process, at the paths where the loader found them. Deleted ones are left out, because a sandbox cannot mount them. */
export function librariesOfNode(): readonly string[] {
  const report = process.report as NodeJS.ProcessReport & { excludeNetwork: boolean };
  const { excludeNetwork } = report;
  // The report would otherwise look up the names of this machine's addresses.
  report.excludeNetwork = true;
  const { sharedObjects } = report.getReport() as unknown as { readonly sharedObjects: readonly string[] };
  report.excludeNetwork = excludeNetwork;
  return sharedObjects.filter((file) => path.isAbsolute(file) && existsSync(file)).map((file) => path.resolve(file));
}
