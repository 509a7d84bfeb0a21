import { existsSync } from 'node:fs';
import { release } from 'node:os';
import path from 'node:path';

interface Report {
  readonly header: { readonly glibcVersionRuntime?: string };
  readonly sharedObjects: readonly string[];
}

/** The loader searches these folders without its cache and without any variable. */
const DEFAULT_FOLDER = /^(?:\/usr)?\/lib(?:64|\/\w+-linux-gnu)?$/;

function reportOfNode(): Report {
  const report = process.report as NodeJS.ProcessReport & { excludeNetwork: boolean };
  const { excludeNetwork } = report;
  // The report would otherwise look up the names of this machine's addresses.
  report.excludeNetwork = true;
  const content = report.getReport() as Report;
  report.excludeNetwork = excludeNetwork;
  return content;
}

/**
 * The shared libraries of this process, at the paths where the loader found them. Deleted ones are left out, because a sandbox cannot mount
 * them.
 */
export function librariesOfNode(): readonly string[] {
  // Only the kernel's vDSO has a name without a folder. A relative entry of LD_LIBRARY_PATH gives relative paths.
  const files = reportOfNode().sharedObjects.filter((file) => file.includes(path.sep) && existsSync(file));
  return files.map((file) => path.resolve(file));
}

export function glibcVersion(): string | undefined {
  return reportOfNode().header.glibcVersionRuntime;
}

/** The version of glibc, or the major version of macOS. Apple's numbering went from 15 to 26, which stands for all later versions too. */
export function systemVersion(): string | undefined {
  if (process.platform !== 'darwin') return /^\d+\.\d+/.exec(glibcVersion() ?? '')?.[0];
  const darwin = Number.parseInt(release());
  return darwin < 25 ? `${Math.max(darwin - 9, 0)}.0` : '26.0';
}

let unusualFolders: readonly string[] | undefined;

/**
 * Lets a Node with this environment find the libraries that this one has found through LD_LIBRARY_PATH or ld.so.conf, as after `module load
 * gcc`.
 */
export function withNodeLibraries(environment: Readonly<Record<string, string>> = {}): Record<string, string> {
  if (process.platform !== 'linux') return { ...environment };
  unusualFolders ??= librariesOfNode()
    .filter((file) => !file.endsWith('.node') && !file.includes('/node_modules/'))
    .map((file) => path.dirname(file))
    .filter((folder) => !DEFAULT_FOLDER.test(folder) && folder !== path.resolve(process.execPath, '../../lib'));
  const folders = [...new Set([environment['LD_LIBRARY_PATH'], ...unusualFolders])].filter(Boolean);
  return { ...environment, ...(folders.length > 0 && { LD_LIBRARY_PATH: folders.join(':') }) };
}
