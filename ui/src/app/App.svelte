<script lang="ts">
  import { isLoginCode } from '#contract/agent/join-line.ts';
  import { cliSignInLink } from '#contract/api/cli-sign-in.ts';

  import { browserTiming } from '../live/browser-timing.ts';
  import { reactive } from '../live/reactive.svelte.ts';
  import { createNow } from '../parts/now.svelte.ts';
  import CliSignIn from '../routes/sign-in/CliSignIn.svelte';
  import SignIn from '../routes/sign-in/SignIn.svelte';
  import { provideNow, provideRouter, provideThemes } from './context.ts';
  import { createAuth } from './auth.ts';
  import { createKeyStore, keyFromFragment } from './key-store.ts';
  import { createRouter } from './router.ts';
  import { openSession } from './grid-connection.ts';
  import Shell from './Shell.svelte';
  import { createSignIn } from './sign-in.ts';
  import { tolerantStorage } from './storage.ts';
  import { createThemes } from './theme.ts';

  /** The composition root: it passes the browser's address, storage, clock and network down. */
  const signIn = createSignIn({ fetch: (url, init) => fetch(url, init), storage: tolerantStorage(() => sessionStorage) });
  const storage = tolerantStorage(() => localStorage);
  const keys = createKeyStore(storage);
  const cliStep = signIn.cliStep(location);
  if (cliStep?.request) history.replaceState(null, '', cliSignInLink(cliStep.request));
  /** The key that a link has replaced, as when an admin opens an invitation. */
  let replacedKey = $state<string | null>(null);
  const auth = createAuth({
    keys,
    given: takeKey(),
    open: (key) => openSession({ key, base: location.origin, timing: browserTiming, fetch: (url, init) => fetch(url, init) }),
  });
  const authState = reactive(auth.state);

  /** A key or code must not stay in the address, where it would be copied along with the link. */
  function takeKey(): string | Promise<string> | null {
    const callback = signIn.finishOidc(location);
    if (callback) {
      history.replaceState(null, '', callback.returnTo);
      return callback.key;
    }
    const code = keyFromFragment(location.hash, 'code');
    const fragment = code ?? keyFromFragment(location.hash);
    if (fragment) history.replaceState(null, '', location.pathname + location.search + fragment.rest);
    if (code) return isLoginCode(code.key) ? signIn.withCode(code.key).then(replaceKey) : signIn.withCode(code.key);
    return fragment ? replaceKey(fragment.key) : null;
  }
  function replaceKey(key: string): string {
    if (keys.read() !== key) replacedKey = keys.read();
    return key;
  }
  /** The promise stays pending while the browser leaves for the provider. */
  function onoidc(): void {
    auth.signIn(signIn.startOidc(location.pathname + location.search).then((url) => new Promise<string>(() => location.assign(url))));
  }
  /** The back button may restore this page as it was when the browser left for the provider. */
  function onpageshow(event: PageTransitionEvent): void {
    if (event.persisted && (cliStep !== null || authState.current.phase === 'verifying')) location.reload();
  }
  function onsignout(): void {
    const key = keys.read();
    if (key !== null) void signIn.end(key);
    replacedKey = null;
    auth.signOut();
  }
  function onrestore(): void {
    if (replacedKey !== null) auth.signIn(replacedKey);
    replacedKey = null;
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

<svelte:window {onhashchange} {onpageshow} />

{#if cliStep !== null}
  <CliSignIn step={cliStep} methods={signIn.methods} onconfirm={async (request) => location.assign(await signIn.startCli(request))} />
{:else if authState.current.phase === 'signed-in'}
  {#key authState.current.session}
    <Shell session={authState.current.session} {onsignout} onrestore={replacedKey === null ? undefined : onrestore} />
  {/key}
{:else}
  <SignIn verifying={authState.current.phase === 'verifying'} problem={authState.current.phase === 'signed-out' ? authState.current.problem : null} methods={signIn.methods} {onoidc} onkey={(key) => auth.signIn(key)} />
{/if}
