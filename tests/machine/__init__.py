"""The package and the image in a virtual machine with Debian."""
