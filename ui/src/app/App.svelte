<script lang="ts">
  import { flushSync } from 'svelte';

  import { cliSignInLink } from '#contract/api/cli-sign-in.ts';

  import { browserTiming } from '../live/browser-timing.ts';
  import { randomId } from '../live/random-id.ts';
  import { reactive } from '../live/reactive.svelte.ts';
  import { createNow } from '../parts/now.svelte.ts';
  import CliSignIn from '../routes/sign-in/CliSignIn.svelte';
  import SignIn from '../routes/sign-in/SignIn.svelte';
  import { provideNow, provideRouter, provideThemes } from './context.ts';
  import { createAuth } from './auth.ts';
  import { createKeyStore, KEY_ITEM, keyFromFragment } from './key-store.ts';
  import { createRouter } from './router.ts';
  import { openSession } from './grid-connection.ts';
  import Shell from './Shell.svelte';
  import { createSignIn } from './sign-in.ts';
  import { clearUserData, tabStorage, tolerantStorage } from './storage.ts';
  import { createThemes } from './theme.ts';

  /** The composition root: it passes the browser's address, storage, clock and network down. */
  const signIn = createSignIn({ fetch: (url, init) => fetch(url, init), storage: tabStorage });
  const storage = tolerantStorage(() => localStorage);
  const keys = createKeyStore(storage, tabStorage);
  const SIGN_OUT_ITEM = 'corpgrid.last-sign-out';
  catchUp();
  const cliStep = signIn.cliStep(location);
  if (cliStep?.request) history.replaceState(null, '', cliSignInLink(cliStep.request));
  let hasOwnKey = $state(keys.read() !== keys.shared());
  const signOuts = new BroadcastChannel('corpgrid.sign-out');
  signOuts.addEventListener('message', ({ data }: MessageEvent<string>) => leave(data));
  const auth = createAuth({
    keys,
    given: takeKey(),
    open: (key) => openSession({ key, base: location.origin, timing: browserTiming, fetch: (url, init) => fetch(url, init) }),
  });
  const authState = reactive(auth.state);

  /** A key or code must not stay in the address, where it would be copied along with the link. */
  function takeKey(): Promise<string> | null {
    const callback = signIn.finishOidc(location);
    if (callback) {
      history.replaceState(null, '', callback.returnTo);
      return callback.key;
    }
    const code = keyFromFragment(location.hash, 'code');
    const fragment = code ?? keyFromFragment(location.hash);
    if (fragment) history.replaceState(null, '', location.pathname + location.search + fragment.rest);
    return fragment && Promise.resolve(code ? signIn.withCode(code.key) : fragment.key).then(keyOfLink);
  }
  /** Someone else's link, such as an invitation that an admin tries, signs in only this tab. */
  async function keyOfLink(key: string): Promise<string> {
    const shared = keys.shared();
    hasOwnKey = shared !== null && shared !== key && (await signIn.isAnother(shared, key));
    keys.setOwn(hasOwnKey ? key : null);
    return key;
  }
  /** The promise stays pending while the browser leaves for the provider. */
  function onoidc(): void {
    auth.signIn(signIn.startOidc(location.pathname + location.search).then((url) => new Promise<string>(() => location.assign(url))));
  }
  /** The back button may restore this page as it was when the browser left for the provider. */
  function onpageshow(event: PageTransitionEvent): void {
    if (event.persisted && (cliStep !== null || authState.current.phase === 'verifying')) location.reload();
    else if (event.persisted && catchUp()) location.reload();
    else if (event.persisted) follow();
  }
  /** A tab that showed another site, or was discarded, has got no message of a sign-out. Returns whether it has missed one. */
  function catchUp(): boolean {
    const last = storage.getItem(SIGN_OUT_ITEM) ?? '';
    const hasMissed = (tabStorage.getItem(SIGN_OUT_ITEM) ?? last) !== last;
    const key = keys.read();
    if (hasMissed && key !== null && key !== keys.shared()) void signIn.end(key);
    if (hasMissed) sessionStorage.clear();
    tabStorage.setItem(SIGN_OUT_ITEM, last);
    return hasMissed;
  }
  function follow(): void {
    hasOwnKey = keys.read() !== keys.shared();
    auth.follow();
  }
  function sessionKey(): string | null {
    const state = auth.state.get();
    return state.phase === 'signed-in' ? state.session.key : null;
  }
  /** A new key of the same person leaves this tab's session, whose uploads and replies would otherwise end. */
  async function onstorage({ key }: StorageEvent): Promise<void> {
    if (key !== KEY_ITEM && key !== null) return;
    const own = sessionKey();
    const stored = keys.read();
    if (own === null || stored === null || own === stored || (await signIn.isAnother(own, stored))) follow();
  }
  /** Each tab runs this when any of them signs out. */
  function leave(signOut: string): void {
    for (const key of new Set([sessionKey(), keys.read(), keys.shared()])) if (key !== null) void signIn.end(key);
    keys.setOwn(null);
    keys.clear();
    follow();
    // A page stores its input when it closes.
    flushSync();
    clearUserData();
    for (const each of [storage, tabStorage]) each.setItem(SIGN_OUT_ITEM, signOut);
  }
  function onsignout(): void {
    const signOut = randomId();
    signOuts.postMessage(signOut);
    leave(signOut);
  }
  function onkeychoice(choice: 'earlier' | 'link'): void {
    const key = keys.read();
    keys.setOwn(null);
    if (choice === 'link' && key !== null) keys.save(key);
    follow();
  }
  /** A sign-in link that is opened in this tab changes only the fragment, and does not reload the page. */
  function onhashchange(): void {
    if (cliStep !== null) return location.reload();
    const key = takeKey();
    if (key !== null) auth.signIn(key);
  }

  provideRouter(createRouter(window));
  provideNow(createNow(browserTiming));
  const root = document.documentElement;
  provideThemes(createThemes({ storage, systemIsLight: matchMedia('(prefers-color-scheme: light)'), apply: (theme) => (root.dataset['theme'] = theme) }));
</script>

<svelte:window {onhashchange} {onpageshow} {onstorage} />

{#if cliStep !== null}
  <CliSignIn step={cliStep} methods={signIn.methods} onconfirm={async (request) => location.assign(await signIn.startCli(request))} />
{:else if authState.current.phase === 'signed-in'}
  {#key authState.current.session}
    <Shell session={authState.current.session} {onsignout} onkeychoice={hasOwnKey ? onkeychoice : undefined} />
  {/key}
{:else}
  <SignIn verifying={authState.current.phase === 'verifying'} problem={authState.current.phase === 'signed-out' ? authState.current.problem : null} methods={signIn.methods} {onoidc} onkey={(key) => ((hasOwnKey = false), auth.signIn(key))} />
{/if}
