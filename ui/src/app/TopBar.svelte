<script lang="ts">
  import AccountMenu from './AccountMenu.svelte';
  import LiveChip from './LiveChip.svelte';
  import Logo from './Logo.svelte';
  import { isWithin, type Page } from './routes.ts';
  import ThemeButton from './ThemeButton.svelte';

  interface Props {
    /** The pages that the role may use. */
    pages: readonly Page[];
    current: Page | undefined;
    onsearch: () => void;
    onhelp: () => void;
    onsignout: () => void;
  }
  const { pages, current, onsearch, onhelp, onsignout }: Props = $props();
  const id = $props.id();

  /** In a narrow window the navigation is a menu. */
  let isMenuOpen = $state(false);
  let menuButton: HTMLElement;
  const paletteKey = /Mac|iPhone|iPad/.test(navigator.userAgent) ? '⌘K' : 'Ctrl K';

  function onkeydown(event: KeyboardEvent): void {
    if (event.key !== 'Escape' || !isMenuOpen) return;
    isMenuOpen = false;
    menuButton.focus();
  }
  function onclick(event: MouseEvent): void {
    if (!event.composedPath().includes(menuButton)) isMenuOpen = false;
  }
  $effect(() => {
    void current;
    isMenuOpen = false;
  });
</script>

<svelte:window {onkeydown} {onclick} />

<header class="beside">
  <a class="brand" href="/" aria-label="CorpGrid, start page"><Logo /><b>CorpGrid</b></a>
  <button type="button" class="menu caption" bind:this={menuButton} aria-expanded={isMenuOpen} aria-controls={id} onclick={() => (isMenuOpen = !isMenuOpen)}>Menu</button>
  <nav {id} aria-label="Pages" class={{ open: isMenuOpen }}>
    {#each pages as page (page.path)}
      {#if page.nav && !page.nav.isDiagnostic}<a href={page.path} aria-current={current && isWithin(current, page) ? 'page' : undefined}>{page.nav.label}</a>{/if}
    {/each}
  </nav>
  <div class="tools beside">
    <button type="button" class="search caption" onclick={onsearch} aria-keyshortcuts="Control+K Meta+K">Search<kbd aria-hidden="true">{paletteKey}</kbd></button>
    <LiveChip />
    <ThemeButton />
    <AccountMenu diagnostics={pages.filter(({ nav }) => nav?.isDiagnostic)} {onhelp} {onsignout} />
  </div>
</header>

<style>
  header {
    gap: var(--sp-4);
    height: 48px;
    padding: 0 var(--sp-5);
    border-bottom: 1px solid var(--line);
    background: var(--bg);
    position: sticky;
    top: 0;
    z-index: 3;
    white-space: nowrap;
  }
  .brand {
    display: flex;
    gap: 10px;
    align-items: center;
    text-decoration: none;
    font-size: var(--fs-3);
    letter-spacing: -0.01em;
  }
  .brand b {
    font-stretch: 112%;
    font-weight: 640;
  }
  nav {
    display: flex;
    align-self: stretch;
  }
  nav a {
    display: flex;
    align-items: center;
    padding: 0 clamp(6px, 0.7vw, 11px);
    color: var(--ink-2);
    text-decoration: none;
    border-bottom: 2px solid transparent;
    margin-bottom: -1px;
  }
  nav a:hover {
    color: var(--ink);
  }
  nav a[aria-current] {
    color: var(--ink);
    border-color: var(--verdigris);
    font-weight: 560;
  }
  .tools {
    margin-left: auto;
  }
  button {
    height: 30px;
    min-width: 30px;
    padding: 0 8px;
    border-radius: var(--r-2);
  }
  button:hover {
    color: var(--ink);
    background: var(--over);
  }
  .menu,
  .search {
    border: 1px solid var(--line-strong);
  }
  .menu {
    display: none;
  }
  kbd {
    margin-left: var(--sp-5);
    padding: 0;
    border: 0;
    color: var(--ink-3);
  }
  @media (max-width: 1359px) {
    kbd {
      display: none;
    }
  }
  @media (min-width: 1040px) and (max-width: 1239px) {
    header {
      gap: var(--sp-2);
    }
    nav a {
      padding: 0 clamp(6px, 2.4vw - 20px, 11px);
    }
    .tools {
      gap: var(--sp-1);
    }
    .brand b {
      display: none;
    }
  }
  @media (max-width: 1039px) {
    .menu {
      display: block;
    }
    nav {
      display: none;
      position: absolute;
      inset: 100% 0 auto;
      grid-template-columns: repeat(auto-fill, minmax(150px, 1fr));
      max-height: calc(100vh - 48px);
      padding: var(--sp-3);
      overflow-y: auto;
      background: var(--raise);
      border-block: 1px solid var(--line-strong);
    }
    nav.open {
      display: grid;
    }
    nav a {
      height: 40px;
      margin: 0;
      padding: 0 var(--sp-3);
      border-bottom: 0;
      border-left: 2px solid transparent;
    }
  }
  @media (max-width: 640px) {
    header {
      padding: 0 var(--sp-3);
      gap: var(--sp-2);
    }
    .brand b {
      display: none;
    }
  }
</style>
