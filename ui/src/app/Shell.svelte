<script lang="ts">
  import { untrack } from 'svelte';

  import { reactive } from '../live/reactive.svelte.ts';
  import { focusNextField } from '../parts/FindField.svelte';
  import { clock } from '../parts/format.ts';
  import Button from '../parts/Button.svelte';
  import Notice from '../parts/Notice.svelte';
  import Problem from '../parts/Problem.svelte';
  import CommandPalette from './CommandPalette.svelte';
  import { provideMay, provideSession, useNow, useRouter, useThemes } from './context.ts';
  import KeyboardHelp from './KeyboardHelp.svelte';
  import { PAGES } from './pages.ts';
  import PageView from './PageView.svelte';
  import type { PaletteGroup, PaletteItem } from './palette-search.ts';
  import { permissionsOf } from './permissions.ts';
  import { matchPage } from './routes.ts';
  import { focusRow } from './row-focus.ts';
  import type { Session } from './grid-connection.ts';
  import { createShortcutMatcher, type Shortcut } from './shortcuts.ts';
  import SignOut from './SignOut.svelte';
  import TopBar from './TopBar.svelte';

  /** The frame of every signed-in page: navigation, the connection banner, link handling and shortcuts. */
  const props: { session: Session; onsignout: () => void; onkeychoice?: ((choice: 'earlier' | 'link') => void) | undefined } = $props();
  // App creates a new shell for each session.
  const session = untrack(() => props.session);
  const may = permissionsOf(session);
  provideSession(session);
  provideMay(may);
  const router = useRouter();
  const themes = useThemes();
  const now = useNow();
  const address = reactive(router.address);
  const connection = reactive(session.socket.connection);
  let help: KeyboardHelp;
  let signOut: SignOut;
  let main: HTMLElement;
  let isPaletteOpen = $state(false);

  const path = $derived(address.current.pathname);
  const match = $derived(matchPage(PAGES, path));
  const pages = $derived(PAGES.filter(({ needs }) => may(needs)));


  // A role that may not use the start page starts at its first page.
  $effect(() => {
    if (path === '/' && pages[0] && pages[0] !== match?.page) router.go(pages[0].path, 'replace');
  });

  const shortcuts: readonly Shortcut[] = $derived([
    ...pages.flatMap(({ nav, path }) => (nav ? [{ keys: ['g', nav.key], label: `Go to ${nav.label}`, run: () => navigate(path) }] : [])),
    ...(may('GET /api/devices') ? [{ keys: ['g', 'v'], label: 'Go to the map of devices', run: () => navigate('/devices?view=map') }] : []),
    { keys: ['/'], label: 'Filter the list', run: focusFilter },
    { keys: ['j'], label: 'Next row', run: () => focusRow(main, 1) },
    { keys: ['k'], label: 'Previous row', run: () => focusRow(main, -1) },
    { keys: ['t'], label: 'Switch between the dark and the light theme', run: () => themes.toggle() },
    { keys: ['?'], label: 'Show or hide this list', run: () => help.toggle() },
  ]);
  const matchShortcut = createShortcutMatcher(
    () => shortcuts,
    () => session.timing.now(),
  );

  const commands: readonly PaletteGroup[] = $derived([
    { name: 'Pages', items: pages.flatMap(({ nav, path }) => (nav ? [{ label: nav.label, detail: `g ${nav.key}`, target: path }] : [])) },
    {
      name: 'Actions',
      items: [
        ...pages.flatMap((page) => page.commands ?? []).flatMap(({ label, href, needs }) => (may(needs) ? [{ label, target: href }] : [])),
        { label: 'Switch the theme', detail: 't', keywords: 'dark light', target: () => themes.toggle() },
        { label: 'Show the keyboard shortcuts', detail: '?', keywords: 'help', target: () => help.toggle() },
        { label: 'Sign out', target: () => signOut.start() },
      ],
    },
  ]);

  function onpick({ target }: PaletteItem): void {
    isPaletteOpen = false;
    if (typeof target === 'string') navigate(target);
    else target();
  }

  function navigate(href: string): void {
    const before = path;
    focusNextField(false);
    router.go(href);
    if (path !== before) window.scrollTo(0, 0);
  }

  let shownPath = untrack(() => path);
  /** After a navigation, the keyboard and screen readers start at the new page's heading, unless the page has placed the focus. */
  function onshown(): void {
    if (path === shownPath) return;
    shownPath = path;
    if (!main.contains(document.activeElement)) main.querySelector('h1')?.focus({ preventScroll: true });
  }

  /** Focuses the page's filter field, or that of the jobs. */
  function focusFilter(): void {
    const field = main.querySelector<HTMLElement>('input[type="search"]');
    if (field !== null) return field.focus();
    navigate('/jobs');
    focusNextField(true);
  }

  function onclick(event: MouseEvent): void {
    if (event.defaultPrevented || event.button !== 0 || event.ctrlKey || event.metaKey || event.shiftKey || event.altKey) return;
    const link = event.target instanceof Element ? event.target.closest('a') : null;
    if (!link || link.origin !== location.origin || link.hasAttribute('download') || link.target || link.hash) return;
    event.preventDefault();
    navigate(link.pathname + link.search);
  }

  function onkeydown(event: KeyboardEvent): void {
    // Leaving the page would discard what was typed into a dialog.
    const isInDialog = document.querySelector('dialog[open]') !== null;
    if (event.key === 'k' && (event.ctrlKey || event.metaKey) && !event.altKey) {
      event.preventDefault();
      isPaletteOpen = !isInDialog;
      return;
    }
    if (event.defaultPrevented || (isInDialog && !(event.key === '?' && help.isOpen()))) return;
    const field = event.target instanceof Element ? event.target.closest('input:not([type="checkbox"]), textarea, select, [contenteditable]') : null;
    // The field of a closed dialog keeps the focus until the next frame.
    const typing = field !== null && field.closest('dialog:not([open])') === null;
    const shortcut = matchShortcut({ key: event.key, modified: event.ctrlKey || event.metaKey || event.altKey, typing });
    if (shortcut === null) return;
    event.preventDefault();
    shortcut.run();
  }
</script>

<svelte:window {onkeydown} {onclick} />

<a class="skip" href="#main">Skip to the content</a>
<TopBar {pages} current={match?.page} onsearch={() => (isPaletteOpen = true)} onhelp={() => help.toggle()} onsignout={() => signOut.start()} />
<SignOut bind:this={signOut} onsignout={props.onsignout} />
<KeyboardHelp bind:this={help} {shortcuts} />
{#if isPaletteOpen}<CommandPalette {commands} {onpick} onclose={() => (isPaletteOpen = false)} />{/if}

{#if connection.current.phase === 'lost'}
  <div class="banner">
    <Notice tone="warn" role="status">
      <p><b>The connection to the grid is lost.</b> This data is from {clock(connection.current.since, now.current)} and may be out of date. This page reconnects automatically.</p>
    </Notice>
  </div>
{:else if connection.current.phase === 'connecting' && connection.current.problem}
  <div class="banner">
    <Problem problem={connection.current.problem} again={connection.current.problem.code !== 'CLIENT_OUTDATED'} />
  </div>
{/if}

{#if props.onkeychoice}
  <aside aria-label="Sign-in">
    <Notice tone="warn" role="status">
      <div class="toolbar">
        <p>Only this tab uses the key of the link, until you close it.</p>
        <Button onclick={() => props.onkeychoice?.('earlier')}>Use the earlier key again</Button>
        <Button onclick={() => props.onkeychoice?.('link')}>Use this key in all tabs</Button>
      </div>
    </Notice>
  </aside>
{/if}
<main id="main" bind:this={main} class={{ stale: connection.current.phase === 'lost' }}>
  {#key path}<PageView {match} {path} {onshown} />{/key}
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
