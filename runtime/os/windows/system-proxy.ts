import { WIN } from './declarations.ts';
import { loadWin32, mustOpen, type Pointer, type Win32 } from './win32.ts';

/** Windows' proxy settings as this account sees them, in the form of HTTP_PROXY, HTTPS_PROXY and NO_PROXY. */

/** The two lists of a WINHTTP_PROXY_INFO. Their entries are separated by semicolons or spaces. */
export interface ProxyLists {
  /** Entries like `[SCHEME=]HOST[:PORT]`. Empty for direct connections. */
  readonly proxies: string;
  /** Hosts with the wildcard `*`, and `<local>` for all names without a dot. */
  readonly bypass: string;
}

const entriesOf = (list: string): string[] => list.toLowerCase().match(/[^;\s]+/g) ?? [];

/** NO_PROXY has a wildcard only at the start of a name, so the other patterns are applied to the hosts of `urls` here. */
export function proxyVariablesOf({ proxies, bypass }: ProxyLists, urls: readonly URL[]): Record<string, string> {
  const listed = entriesOf(proxies);
  const proxyOf = (scheme: string): string =>
    listed.find((entry) => entry.startsWith(`${scheme}=`))?.slice(scheme.length + 1) ?? listed.find((entry) => !entry.includes('=')) ?? '';
  const HTTP_PROXY = proxyOf('http');
  const HTTPS_PROXY = proxyOf('https');
  if (HTTP_PROXY === '' && HTTPS_PROXY === '') return {};
  const patterns = entriesOf(bypass).map((entry) => entry.replace(/^\w+:\/\//, ''));
  const matches = (pattern: string, host: string): boolean =>
    pattern === '<local>' ? !/[.:]/.test(host) : new RegExp(`^${pattern.replaceAll(/[^\w*]/g, '\\$&').replaceAll('*', '.*')}$`).test(host);
  const isDirect = ({ protocol, hostname }: URL): boolean =>
    proxyOf(protocol.slice(0, -1)) === '' || patterns.some((pattern) => matches(pattern, hostname));
  const exempt = [...patterns.filter((pattern) => /^(?:\*\.)?[^*<]+$/.test(pattern)), ...urls.filter(isDirect).map((url) => url.hostname)];
  return { HTTP_PROXY, HTTPS_PROXY, NO_PROXY: exempt.join() };
}

/** Reads a string that WinHTTP has allocated, and frees it. */
function takeString(win32: Win32, text: Pointer = null): string {
  if (text === null) return '';
  const taken = win32.koffi.decode.string16(text);
  win32.call('GlobalFree', text);
  return taken;
}

type ProxyInfo = Partial<Record<'lpszProxy' | 'lpszProxyBypass' | 'lpszAutoConfigUrl', Pointer>> & { fAutoDetect?: number };

const takeLists = (win32: Win32, info: ProxyInfo): ProxyLists => ({
  proxies: takeString(win32, info.lpszProxy),
  bypass: takeString(win32, info.lpszProxyBypass),
});

/** What a PAC script says about the URL; null if it cannot be had. @param script its address; if empty, WPAD looks for one */
async function runScript(win32: Win32, url: URL, script: string): Promise<ProxyLists | null> {
  const dwAutoDetectFlags = WIN.WINHTTP_AUTO_DETECT_TYPE_DHCP | WIN.WINHTTP_AUTO_DETECT_TYPE_DNS_A;
  const detection = { dwFlags: WIN.WINHTTP_AUTOPROXY_AUTO_DETECT, dwAutoDetectFlags };
  const options = script === '' ? detection : { dwFlags: WIN.WINHTTP_AUTOPROXY_CONFIG_URL, lpszAutoConfigUrl: script };
  const session = mustOpen(win32, 'WinHttpOpen', 'CorpGrid', WIN.WINHTTP_ACCESS_TYPE_NO_PROXY, null, null, 0);
  const info: ProxyInfo = {};
  const isFound = (await win32.callAsync('WinHttpGetProxyForUrl', session, url.href, options, info)) !== 0;
  win32.call('WinHttpCloseHandle', session);
  return isFound ? takeLists(win32, info) : null;
}

/**
 * The first of: the PAC script or the proxy in the Internet settings, the proxy of `netsh winhttp`, and WPAD if it is on. A script is asked
 * about the first URL only.
 */
export async function systemProxy(urls: readonly [URL, ...URL[]]): Promise<Record<string, string>> {
  const win32 = loadWin32();
  const internet: ProxyInfo = {};
  const machine: ProxyInfo = {};
  // The call fails for an account without settings, for which WPAD is on.
  const detects = win32.call('WinHttpGetIEProxyConfigForCurrentUser', internet) === 0 || internet.fAutoDetect !== 0;
  win32.call('WinHttpGetDefaultProxyConfiguration', machine);
  const script = takeString(win32, internet.lpszAutoConfigUrl);
  const fixed = [takeLists(win32, internet), takeLists(win32, machine)].find(({ proxies }) => proxies !== '');
  const hasScript = script !== '' || (detects && fixed === undefined);
  const lists = (hasScript ? await runScript(win32, urls[0], script) : null) ?? fixed;
  return lists === undefined ? {} : proxyVariablesOf(lists, urls);
}
