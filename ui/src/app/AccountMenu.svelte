<script lang="ts">
  import { reactive } from '../live/reactive.svelte.ts';
  import { useSession } from './context.ts';
  import type { Page } from './routes.ts';

  /** Names who is signed in, and holds what is rarely needed. */
  const { diagnostics, onhelp, onsignout }: { diagnostics: readonly Page[]; onhelp: () => void; onsignout: () => void } = $props();
  const identity = reactive(useSession().identity);
  const id = $props.id();
  let menu: HTMLElement;
  const close = (): void => menu.hidePopover();
  function help(): void {
    close();
    onhelp();
  }
</script>

<button type="button" class="account beside" popovertarget={id} aria-label={identity.current ? `Signed in as ${identity.current.name}` : 'Account'}>
  <span>{identity.current?.name ?? 'Account'}</span>
  <svg width="8" height="5" viewBox="0 0 8 5" aria-hidden="true"><path d="m.7.7 3.3 3.3 3.3-3.3" fill="none" stroke="currentColor" stroke-width="1.4" /></svg>
</button>
<div class="raised" {id} popover bind:this={menu}>
  {#if identity.current}
    <p><b>{identity.current.name}</b><span class="footnote">{identity.current.role} in the tenant {identity.current.tenant}</span></p>
  {/if}
  <section>
    <a href="/settings?tab=account" onclick={close}>Account and CLI</a>
    <button type="button" onclick={help} aria-keyshortcuts="?">Keyboard shortcuts</button>
  </section>
  {#if diagnostics.length > 0}
    <section aria-label="Diagnostics">
      <span class="footnote" aria-hidden="true">Diagnostics</span>
      {#each diagnostics as { path, nav } (path)}<a href={path} onclick={close}>{nav?.label}</a>{/each}
    </section>
  {/if}
  <section><button type="button" onclick={() => (close(), onsignout())}>Sign out</button></section>
</div>

<style>
  .account {
    gap: 6px;
    height: 30px;
    padding: 0 var(--sp-2);
    border-radius: var(--r-2);
    font-size: var(--fs-1);
    font-weight: 560;
  }
  .account span {
    max-width: clamp(84px, 24vw - 150px, 180px);
    overflow: hidden;
    text-overflow: ellipsis;
  }
  .account:hover {
    background: var(--over);
  }
  div {
    inset: 44px var(--sp-3) auto auto;
    width: 248px;
    padding: 0;
    white-space: normal;
  }
  p {
    display: grid;
    padding: var(--sp-3) var(--sp-4);
  }
  section {
    display: grid;
    padding: var(--sp-1) 0;
    border-top: 1px solid var(--line);
  }
  section > * {
    padding: 6px var(--sp-4);
    text-align: left;
    text-decoration: none;
    outline-offset: -2px;
  }
  section :is(a, button):hover {
    background: var(--sunken);
  }
</style>
