/**
 * The HTTP proxy of this process, from HTTP_PROXY, HTTPS_PROXY and NO_PROXY. Node applies it to `fetch` and to its own HTTP clients; clients that
 * bring their own agent (S3, WebSockets) ask `proxySettings`.
 */

/** In the form that Node's `proxyEnv` options take. */
export type ProxySettings = Readonly<Record<'http_proxy' | 'https_proxy' | 'no_proxy', string>>;

type Environment = Readonly<Record<string, string | undefined>>;

/** This machine, and the link-local addresses at which EC2, ECS and EKS hand out credentials: a proxy would reach its own. */
const NEVER_PROXIED = ['localhost', '127.0.0.1', '0.0.0.0', '[::1]', '::1', '169.254.169.254', '169.254.170.2', '169.254.170.23'];

let active: ProxySettings | undefined;

/** What `useProxy` has put into effect; undefined: connections are direct. */
export function proxySettings(): ProxySettings | undefined {
  return active;
}

/** Sends this process's HTTP requests through the proxy that the environment names, if any. Call it once, before the first request. */
export function useProxy(environment: Environment, warn: (message: string) => void): void {
  const settings = readProxySettings(environment, warn);
  if (settings === undefined) return;
  process.getBuiltinModule('node:http').setGlobalProxyFromEnv(settings);
  active = settings;
}

/** Undefined when no usable proxy is set. Warnings never quote a proxy's address, which may hold a password. */
export function readProxySettings(environment: Environment, warn: (message: string) => void): ProxySettings | undefined {
  const read = (name: string): string => (environment[name.toLowerCase()] || environment[name] || '').trim();
  const [plain = '', secure = ''] = [read('HTTP_PROXY'), read('HTTPS_PROXY')].map((text) =>
    text === '' || text.includes('://') ? text : `http://${text}`,
  );
  const exempt = read('NO_PROXY')
    .toLowerCase()
    .split(/[,\s]+/)
    .filter((entry) => entry !== '');
  if ((plain === '' && secure === '') || exempt.includes('*')) return undefined;
  if (![plain, secure].every((text) => text === '' || /^https?:$/.test(URL.parse(text)?.protocol ?? ''))) {
    warn('HTTP_PROXY and HTTPS_PROXY are ignored: only addresses like http://proxy.example:3128 are supported');
    return undefined;
  }
  // Node's two clients read an entry in the same way only in these forms.
  const hosts = exempt.map((entry) => entry.replace(/^\*?\./, '')).flatMap((host) => [host, `.${host}`]);
  return { http_proxy: plain, https_proxy: secure || plain, no_proxy: [...NEVER_PROXIED, ...hosts].join() };
}

/** The address of the proxy for a URL (http, https, ws or wss); undefined: connect directly. */
export function proxyFor({ protocol, hostname, port }: URL, settings = active): string | undefined {
  if (settings === undefined) return undefined;
  const isSecure = protocol === 'https:' || protocol === 'wss:';
  const names = [hostname, `${hostname}:${port || (isSecure ? 443 : 80)}`];
  const isExempt = (entry: string): boolean => names.some((name) => (entry.startsWith('.') ? name.endsWith(entry) : name === entry));
  return settings.no_proxy.split(',').some(isExempt) ? undefined : (isSecure ? settings.https_proxy : settings.http_proxy) || undefined;
}

/** For the message of a failed connection: names the proxy that was used, without its credentials. Empty for a direct connection. */
export function viaProxy(url: string | URL): string {
  const proxy = proxyFor(new URL(url));
  return proxy === undefined ? '' : ` (through the proxy ${new URL(proxy).host}; a host listed in NO_PROXY is reached directly)`;
}
