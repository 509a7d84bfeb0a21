<script lang="ts">
  import { browserTiming } from '../live/browser-timing.ts';
  import { reactive } from '../live/reactive.svelte.ts';
  import { createNow } from '../parts/now.svelte.ts';
  import SignIn from '../routes/sign-in/SignIn.svelte';
  import { provideNow, provideRouter, provideThemes } from './context.ts';
  import { createGate } from './gate.ts';
  import { createKeyStore, keyFromFragment } from './key-store.ts';
  import { createRouter } from './router.ts';
  import { openSession } from './session.ts';
  import Shell from './Shell.svelte';
  import { createSignIn } from './sign-in.ts';
  import { createThemes } from './theme.ts';

  /** Composition root of the pages: what the browser gives (address, storage, clock, network) is handed down from here. */
  const signIn = createSignIn({ fetch: (url, init) => fetch(url, init), storage: sessionStorage });
  const keys = createKeyStore(localStorage);
  const keeper = createGate({
    keys,
    given: takeKey(),
    open: (key) => openSession({ key, base: location.origin, timing: browserTiming, fetch: (url, init) => fetch(url, init) }),
  });
  const gate = reactive(keeper.gate);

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
    return code ? signIn.withCode(code.key) : (fragment?.key ?? null);
  }
  /** The promise stays pending while the browser leaves for the provider. */
  function onoidc(): void {
    keeper.signIn(signIn.startOidc(location.pathname + location.search).then((url) => new Promise<string>(() => location.assign(url))));
  }
  /** The back button may restore this page as it was when the browser left for the provider. */
  function onpageshow(event: PageTransitionEvent): void {
    if (event.persisted && gate.current.phase === 'trying') location.reload();
  }
  function onsignout(): void {
    const key = keys.read();
    if (key !== null) void signIn.end(key);
    keeper.signOut();
  }
  /** The link that signs in was opened in a tab that has the page already: then nothing is loaded anew. */
  function onhashchange(): void {
    const key = takeKey();
    if (key !== null) keeper.signIn(key);
  }

  provideRouter(createRouter(window));
  provideNow(createNow(browserTiming));
  const root = document.documentElement;
  provideThemes(createThemes({ storage: localStorage, initial: root.dataset['theme'], apply: (theme) => (root.dataset['theme'] = theme) }));
</script>

<svelte:window {onhashchange} {onpageshow} />

{#if gate.current.phase === 'in'}
  {#key gate.current.session}
    <Shell session={gate.current.session} {onsignout} />
  {/key}
{:else}
  <SignIn trying={gate.current.phase === 'trying'} problem={gate.current.phase === 'out' ? gate.current.problem : null} methods={signIn.methods} {onoidc} onkey={(key) => keeper.signIn(key)} />
{/if}
