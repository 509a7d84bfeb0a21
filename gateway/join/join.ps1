# Joins this machine to a CorpGrid grid or, with --code, installs the CLI and logs in. `corpgrid tokens create` and `corpgrid keys create`
# print the lines that run this script, with its SHA-256.
# It needs curl.exe and tar.exe, which Windows 10 and later include. It installs below the user's folder only, and removes what it has
# downloaded if a step fails. It runs in Windows PowerShell 5.1 and in PowerShell 7.
$ErrorActionPreference = 'Stop'
$arguments = @($args | ForEach-Object { $_ -join ',' })

function Get-Argument($name) {
  $at = [array]::LastIndexOf($arguments, $name)
  if ($at -ge 0) { $arguments[$at + 1] }
}

function Find-Program($name) {
  Get-Command $name -CommandType Application -ErrorAction Ignore | Select-Object -First 1 -ExpandProperty Source
}

$url, $pin, $token, $gridKey = "$(Get-Argument '--url')".Split(',')[0], (Get-Argument '--pin'), (Get-Argument '--token'), (Get-Argument '--grid-key')
$action, $what, $files, $failure = 'join', 'agent', 'join/files', 'this machine has not joined the grid'
if (Get-Argument '--code') { $token, $action, $what, $files, $failure = (Get-Argument '--code'), 'login', 'CLI', 'api/cli/files', 'you are not logged in' }
if (-not ($url -and $token -and $gridKey)) { throw 'corpgrid: run this script with the line from "corpgrid tokens create" or "corpgrid keys create"' }
$staging = Join-Path $HOME ".corpgrid-join.$([IO.Path]::GetRandomFileName())"

# With a pin, curl checks the server's key in place of its certificate authority. A private authority often publishes no revocation list.
function Get-File($name, $file) {
  $target = Join-Path $staging $file
  $trust = @(if ($pin) { '--insecure', '--pinnedpubkey', $pin } else { '--ssl-revoke-best-effort' })
  $status = & (Find-Program curl) --silent --show-error --globoff @trust --header "authorization: Bearer $token" --output $target --write-out '%{http_code}' "$url/$files/$name"
  if ($LASTEXITCODE -ne 0) { throw "corpgrid: cannot download $file from $url" }
  if ($status -ne '200') {
    $message = [regex]::Match([IO.File]::ReadAllText($target), '"message":"([^"\p{Cc}]*)"').Groups[1].Value
    throw "corpgrid: $url refuses the download ($status): $message"
  }
  $target
}

function Get-Verified($hash, $file) {
  $target = Get-File $hash $file
  $bits = $hash.Length * 4
  if ((Get-FileHash -LiteralPath $target -Algorithm "SHA$bits").Hash -ne $hash) { throw "corpgrid: the download of $file does not match its SHA-$bits" }
  $target
}

$command = $null
$null = [IO.Directory]::CreateDirectory($staging)
try {
  $opener = Get-Verified '{{openerHash}}' 'open-package.mjs'

  $node = Find-Program node
  if ($node) { & $node -e '{{nodeTest}}' }
  if (-not $node -or $LASTEXITCODE -ne 0) {
    if ($env:OS -ne 'Windows_NT') { throw 'corpgrid: install Node {{nodeVersion}} or newer, or use the line for sh' }
    Write-Host 'Downloading Node ...'
    $archive = Get-Verified '{{windowsNodeHash}}' 'node.tgz'
    $folder = [IO.Directory]::CreateDirectory((Join-Path $staging 'node')).FullName
    & "$env:SystemRoot\System32\tar.exe" -xzf $archive -C $folder --strip-components=1 package/bin/node.exe
    if ($LASTEXITCODE -ne 0) { throw 'corpgrid: cannot unpack Node' }
    $node = Join-Path $folder 'bin\node.exe'
  }

  Write-Host "Downloading the $what ..."
  $package = Get-File 'agent' 'agent.package'
  $release = Join-Path $staging 'release'
  $entry = & $node --no-warnings $opener $package $gridKey $release
  if ($LASTEXITCODE -eq 0) { & $node (Join-Path $release $entry) $action --staging $staging @arguments }
  if ($LASTEXITCODE -ne 0) { throw "corpgrid: $failure" }

  # With --no-service, the installer leaves the path of the command to run.
  $foreground = Join-Path $staging 'foreground'
  if ([IO.File]::Exists($foreground)) { $command = [IO.File]::ReadAllText($foreground) }
} finally {
  Remove-Item -LiteralPath $staging -Recurse -Force
}
if ($command) { & $command agent }
