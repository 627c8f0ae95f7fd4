#!/usr/bin/env perl
# Finds the texts of sabotage patches in the tracked Rust files below the current directory. `run` describes the format.
#
#   patches.pl check PATCH...   fails unless each text is found exactly once, and each test function exists
#   patches.pl files PATCH...   also prints "PATCH<tab>FILE" for each file that a patch changes or that has its test
#   patches.pl apply PATCH      also replaces the texts
use strict;
use warnings;

my ($mode, @patches) = @ARGV;
my %sources = map { $_ => read_file($_) } grep { -f } split /\0/, `git ls-files -z '*.rs'`;
my %files_of_function;
for my $file (keys %sources) {
    push @{ $files_of_function{$_} }, $file for $sources{$file} =~ /\bfn (\w+)\(/g;
}

sub read_file {
    my ($path) = @_;
    open my $handle, '<', $path or die "cannot read $path: $!\n";
    local $/;
    return scalar <$handle>;
}

sub write_file {
    my ($path, $text) = @_;
    open my $handle, '>', $path or die "cannot write $path: $!\n";
    print {$handle} $text;
    close $handle or die "cannot write $path: $!\n";
}

# Returns the one place that has these lines. Any white space matches any other, so indentation does not count.
sub find_text {
    my ($text) = @_;
    my @words = split ' ', $text or die "a text is empty\n";
    my $pattern = join '\s+', map { quotemeta } @words;
    my ($longest) = sort { length $b <=> length $a } @words;
    my @places;
    for my $file (sort grep { index($sources{$_}, $longest) >= 0 } keys %sources) {
        push @places, { file => $file, start => $-[0], end => $+[0] } while $sources{$file} =~ /^ *$pattern\n/mg;
    }
    return $places[0] if @places == 1;
    die "this text is not found: adapt it to the code\n$text" unless @places;
    die "this text is found in ", join(', ', map { $_->{file} } @places), ": add a line to make it unique\n$text";
}

# Returns the files with the test of a patch, and its edits. The last edit comes first, so that offsets stay valid.
sub resolve {
    my ($patch) = @_;
    my ($header, @replacements) = split /^@@\n/m, read_file($patch);
    @replacements or die "it has no replacement: begin each one with the line `@@`\n";
    $header =~ /^# rule: \S/m or die "it has no line `# rule: TEXT`\n";
    my ($function) = $header =~ /^# test: (?:\w+::)*(\w+)$/m or die "it has no line `# test: NAME`\n";
    my $test_files = $files_of_function{$function} or die "there is no test `$function`\n";

    my @edits;
    for (@replacements) {
        my ($old, $new) = /\A((?:-.*\n)+)((?:\+.*\n)*)\z/ or die "expected lines with `-`, then lines with `+`:\n$_";
        s/^.//mg for $old, $new;
        push @edits, { %{ find_text($old) }, new => $new };
    }
    @edits = sort { $a->{file} cmp $b->{file} or $b->{start} <=> $a->{start} } @edits;
    for my $index (1 .. $#edits) {
        my ($later, $earlier) = @edits[$index - 1, $index];
        die "two texts overlap: join them\n" if $later->{file} eq $earlier->{file} && $earlier->{end} > $later->{start};
    }
    return ($test_files, \@edits);
}

my $has_failed = 0;
for my $patch (@patches) {
    my ($test_files, $edits) = eval { resolve($patch) };
    if (!$edits) {
        warn "$patch: $@";
        $has_failed = 1;
    } elsif ($mode eq 'files') {
        print "$patch\t$_\n" for @$test_files, map { $_->{file} } @$edits;
    } elsif ($mode eq 'apply') {
        for (@$edits) {
            substr $sources{ $_->{file} }, $_->{start}, $_->{end} - $_->{start}, $_->{new};
            write_file($_->{file}, $sources{ $_->{file} });
        }
    }
}
exit $has_failed;
