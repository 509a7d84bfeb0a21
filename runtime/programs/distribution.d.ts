/** The types of `distribution.js`. */

export type PackageClient = 'apt-get' | 'dnf';
export function findPackageClient(): PackageClient | undefined;
/** Afterwards the programs are in the folder's `bin`. Dependencies are not added. @throws Error with the client's message */
export function unpackPackages(client: PackageClient, names: readonly string[], folder: string): void;
