<script lang="ts">
  import type { ProblemJson } from '#contract/api/live.ts';

  import Logo from '../../app/Logo.svelte';
  import ThemeButton from '../../app/ThemeButton.svelte';
  import { CLI } from '../../parts/grid-commands.ts';
  import Button from '../../parts/Button.svelte';
  import Command from '../../parts/Command.svelte';
  import Problem from '../../parts/Problem.svelte';

  /** Asks for an API key. It stays in this browser until somebody signs out. */
  interface Props {
    trying: boolean;
    problem: ProblemJson | null;
    onkey: (key: string) => void;
  }
  const { trying, problem, onkey }: Props = $props();
  const id = $props.id();
  let key = $state('');
  let shown = $state(false);

  function onsubmit(event: SubmitEvent): void {
    event.preventDefault();
    if (key.trim() !== '') onkey(key.trim());
  }
</script>

<svelte:head><title>Sign in · CorpGrid</title></svelte:head>

<div class="theme"><ThemeButton /></div>
<main>
  <p class="brand"><Logo /><b>CorpGrid</b></p>
  <h1>Sign in</h1>
  <form {onsubmit}>
    <label for={id}>API key</label>
    <div class="field">
      <!-- svelte-ignore a11y_autofocus -- the only field of the page -->
      <input {id} type={shown ? 'text' : 'password'} bind:value={key} autocomplete="off" spellcheck="false" autocapitalize="off" autofocus required aria-describedby="{id}-hint" />
      <button type="button" aria-pressed={shown} onclick={() => (shown = !shown)}>{shown ? 'Hide' : 'Show'}</button>
    </div>
    <Button look="solid" type="submit" busy={trying}>{trying ? 'Signing in' : 'Sign in'}</Button>
  </form>
  {#if problem}<Problem {problem} title={problem.code === 'UNAUTHENTICATED' ? 'The grid rejected this key.' : undefined} />{/if}
  <div class="hint" id="{id}-hint">
    <p>The key stays in this browser until you sign out. The coordinator's first start prints a link that signs you in; an administrator creates more keys with</p>
    <Command text="{CLI} keys create NAME" />
  </div>
</main>

<style>
  .theme {
    position: absolute;
    top: 9px;
    right: var(--sp-4);
  }
  main {
    display: grid;
    gap: var(--sp-4);
    width: min(420px, 100%);
    margin: 0 auto;
    padding: max(72px, 16vh) var(--sp-4) var(--sp-6);
  }
  .brand {
    display: flex;
    align-items: center;
    gap: 10px;
    font-size: var(--fs-3);
    margin-bottom: var(--sp-5);
  }
  .brand b {
    font-stretch: 112%;
    font-weight: 640;
  }
  form {
    display: grid;
    gap: var(--sp-2);
  }
  label {
    color: var(--ink-2);
  }
  .field {
    display: flex;
    border: 1px solid var(--line-strong);
    border-radius: var(--r-2);
    background: var(--sunken);
    margin-bottom: var(--sp-2);
  }
  .field:focus-within {
    outline: 2px solid var(--verdigris);
    outline-offset: 1px;
  }
  input {
    flex: 1;
    min-width: 0;
    height: 36px;
    padding: 0 10px;
    border: 0;
    background: none;
    font: var(--fs-1) var(--font-mono);
  }
  input:focus-visible {
    outline: none;
  }
  .field button {
    padding: 0 12px;
    color: var(--ink-2);
    font-size: var(--fs-1);
  }
  .hint {
    display: grid;
    gap: var(--sp-2);
    margin-top: var(--sp-4);
    padding-top: var(--sp-4);
    border-top: 1px solid var(--line);
    color: var(--ink-2);
  }
</style>
