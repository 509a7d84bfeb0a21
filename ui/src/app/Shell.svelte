<script lang="ts">
  import { tick, untrack } from 'svelte';

  import { reactive } from '../live/reactive.svelte.ts';
  import { awaitField } from '../parts/FindField.svelte';
  import { clock } from '../parts/format.ts';
  import Notice from '../parts/Notice.svelte';
  import Problem from '../parts/Problem.svelte';
  import DevicePage from '../routes/devices/DevicePage.svelte';
  import DevicesPage from '../routes/devices/DevicesPage.svelte';
  import JobPage from '../routes/job/JobPage.svelte';
  import JobsPage from '../routes/jobs/JobsPage.svelte';
  import ModelsPage from '../routes/models/ModelsPage.svelte';
  import UsagePage from '../routes/usage/UsagePage.svelte';
  import { provideSession, useNow, useRouter, useThemes } from './context.ts';
  import KeyboardHelp from './KeyboardHelp.svelte';
  import { DEVICES, hrefOf, JOBS, MODELS, parseRoute, USAGE } from './routes.ts';
  import type { Session } from './session.ts';
  import { createShortcuts } from './shortcuts.ts';
  import TopBar from './TopBar.svelte';

  /** What every signed-in page stands in: the bar, the banner of a lost connection, links and keys. */
  const { session, onsignout }: { session: Session; onsignout: () => void } = $props();
  // svelte-ignore state_referenced_locally -- App makes a new shell for each session
  provideSession(session);
  const router = useRouter();
  const themes = useThemes();
  const now = useNow();
  const route = reactive(router.route);
  // svelte-ignore state_referenced_locally
  const connection = reactive(session.socket.connection);
  // svelte-ignore state_referenced_locally
  const shortcut = createShortcuts(() => session.timing.now());
  let help: KeyboardHelp;
  let main: HTMLElement;

  async function travel(href: string): Promise<void> {
    const url = new URL(href, location.origin);
    const before = place;
    awaitField(false);
    router.go(parseRoute(url.pathname, url.search));
    // A new page starts at its top.
    await tick();
    if (place !== before) window.scrollTo(0, 0);
  }
  /** Filters and selections are no other place. */
  const place = $derived(hrefOf(route.current).split('?')[0]);
  let seen = untrack(() => place);
  // The keyboard and screen readers start at a new page's heading, whatever led there: what had the focus before is gone.
  $effect(() => {
    if (place === seen) return;
    seen = place;
    main.querySelector('h1')?.focus({ preventScroll: true });
  });

  /** Into the field of the page that finds things; of the jobs where there is none. */
  async function find(): Promise<void> {
    const field = (): HTMLElement | null => main.querySelector('input[type="search"]');
    if (field() === null) await travel(hrefOf(JOBS));
    awaitField(field() === null);
    field()?.focus();
  }

  function onclick(event: MouseEvent): void {
    if (event.defaultPrevented || event.button !== 0 || event.ctrlKey || event.metaKey || event.shiftKey || event.altKey) return;
    const link = event.target instanceof Element ? event.target.closest('a') : null;
    if (!link || link.origin !== location.origin || link.hasAttribute('download') || link.target || link.hash) return;
    event.preventDefault();
    void travel(link.href);
  }

  function onkeydown(event: KeyboardEvent): void {
    const typing = event.target instanceof Element && event.target.closest('input, textarea, select, [contenteditable]') !== null;
    switch (shortcut({ key: event.key, modified: event.ctrlKey || event.metaKey || event.altKey, typing })) {
      case 'help':
        return help.toggle();
      case 'find':
        // Else it is typed into the field.
        event.preventDefault();
        return void find();
      case 'theme':
        return themes.toggle();
      case 'go-jobs':
        return void travel(hrefOf(JOBS));
      case 'go-devices':
        return void travel(hrefOf(DEVICES));
      case 'go-models':
        return void travel(hrefOf(MODELS));
      case 'go-usage':
        return void travel(hrefOf(USAGE));
    }
  }
</script>

<svelte:window {onkeydown} {onclick} />

<a class="skip" href="#main">Skip to the content</a>
<TopBar onhelp={() => help.toggle()} {onsignout} />
<KeyboardHelp bind:this={help} />

{#if connection.current.phase === 'lost'}
  <div class="banner">
    <Notice tone="warn" role="status">
      <p><b>The connection to the grid is lost.</b> This data is from {clock(connection.current.since, now.current)} and may be out of date. This page reconnects automatically.</p>
    </Notice>
  </div>
{:else if connection.current.phase === 'connecting' && connection.current.problem}
  <div class="banner">
    <Problem problem={connection.current.problem} again />
  </div>
{/if}

<main id="main" bind:this={main} class:stale={connection.current.phase === 'lost'}>
  {#if route.current.page === 'jobs'}
    <JobsPage filter={route.current.filter} find={route.current.find} />
  {:else if route.current.page === 'job'}
    {#key route.current.job}<JobPage job={route.current.job} shard={route.current.shard} />{/key}
  {:else if route.current.page === 'devices'}
    <DevicesPage filter={route.current.filter} sort={route.current.sort} descending={route.current.descending} find={route.current.find} />
  {:else if route.current.page === 'device'}
    {#key route.current.device}<DevicePage device={route.current.device} />{/key}
  {:else if route.current.page === 'models'}
    <ModelsPage model={route.current.model} />
  {:else if route.current.page === 'usage'}
    <UsagePage month={route.current.month} />
  {:else}
    <div class="page">
      <h1 tabindex="-1">No such page</h1>
      <p>There is nothing at <code>{route.current.path}</code>. Go to the <a href={hrefOf(JOBS)}>jobs</a> or the <a href={hrefOf(DEVICES)}>devices</a>.</p>
    </div>
  {/if}
</main>

<style>
  .skip {
    position: absolute;
    left: var(--sp-4);
    top: -100px;
    z-index: 4;
    padding: var(--sp-2) var(--sp-3);
    background: var(--over);
    border: 1px solid var(--line-strong);
  }
  .skip:focus {
    top: var(--sp-2);
  }
  .banner {
    position: sticky;
    top: 48px;
    z-index: 2;
    border-bottom: 1px solid var(--line);
    background: var(--bg);
  }
</style>
