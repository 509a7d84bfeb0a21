/** Where Linux distributions keep their certificate authorities. conda-forge's Node would look in its own folder. */
const LINUX_FOLDER = '/etc/ssl/certs';

/** Node's certificate authorities and those of the operating system, in PEM form. */
export function allAuthorities(): string[] {
  if (process.platform === 'linux') process.env['SSL_CERT_DIR'] ||= LINUX_FOLDER;
  const { getCACertificates } = process.getBuiltinModule('node:tls');
  return [...new Set([...getCACertificates('default'), ...getCACertificates('system')])];
}

let isTrusted = false;

/**
 * Makes this thread trust the operating system's certificate authorities too, as curl does. Node alone trusts only the public ones that
 * it was built with, which leaves out a company's own.
 */
export function trustSystemAuthorities(): void {
  if (!isTrusted) process.getBuiltinModule('node:tls').setDefaultCACertificates(allAuthorities());
  isTrusted = true;
}

/** Reading the authorities takes time and memory, so a command skips it if its grid has a pin or no TLS. */
export function trustAuthoritiesOf({ url, pin }: { readonly url: string; readonly pin?: string | undefined }): void {
  if (pin === undefined && url.includes('https:')) trustSystemAuthorities();
}
